<?php
require 'Predis/autoload.php';

[, $name, $password] = $argv;

function predis(array $ports, string $password) {
  $sentinels = array_map(fn ($port) => "tcp://127.0.0.1:$port?read_write_timeout=1", $ports);
  $parameters = ['username' => 'app', 'password' => $password, 'read_write_timeout' => 10];
  $client = new Predis\Client($sentinels, ['replication' => 'sentinel', 'service' => 'mymaster', 'parameters' => $parameters]);
  $client->getConnection()->setRetryLimit(0);
  return $client;
}

function phpredis(array $ports, string $password) {
  $settings = ['host' => '127.0.0.1', 'auth' => ['app', $password]];
  $sentinel = new RedisSentinel($settings + ['port' => $ports[0], 'readTimeout' => 1]);
  $master = $sentinel->getMasterAddrByName('mymaster') ?: throw new Exception('no master');
  return new Redis($settings + ['port' => (int) $master[1], 'readTimeout' => 10]);
}

$ports = [8080, 8081, 8082];
for ($n = 0; ; $n++) {
  usleep(50000);
  try {
    $client ??= $name($ports, $password);
    if ($client->rpush($name, $n)) echo "$n\n";
  } catch (Exception $error) {
    error_log($error->getMessage());
    // As in the next request of a PHP application.
    $client = null;
    $ports[] = array_shift($ports);
  }
}
