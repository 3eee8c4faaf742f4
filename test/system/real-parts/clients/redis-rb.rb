require 'redis'

name, password = ARGV
sentinels = [8080, 8081, 8082].map { |port| { host: '127.0.0.1', port: } }
redis = Redis.new(name: 'mymaster', sentinels:, username: 'app', password:, reconnect_attempts: 0,
                  sentinel_username: 'app', sentinel_password: password)
$stdout.sync = true

(0..).each do |n|
  sleep 0.05
  redis.rpush(name, n)
  puts n
rescue Redis::BaseError, RedisClient::Error => error
  warn error.inspect
end
