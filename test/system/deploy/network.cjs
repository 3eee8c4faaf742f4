/**
 * Gives a process of Node.js the network of a container, so that it runs with the flags that it would have there.
 * Wildcards and 127.0.0.1 mean the loopback address CONTAINER_ADDRESS. Names come from the JSON file CONTAINER_HOSTS
 * alone, and no name server is asked.
 */
const dns = require('node:dns');
const { readFileSync } = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');
const { isIP, Server, Socket } = require('node:net');

const { CONTAINER_ADDRESS: own, CONTAINER_HOSTS: hostsFile } = process.env;
const isOwn = (host) => host === '0.0.0.0' || host === '127.0.0.1';
const notFound = (name) => Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: 'ENOTFOUND' });

dns.promises.lookup = async (name, options) => {
  const addresses = isOwn(name) ? [own] : isIP(name) ? [name] : JSON.parse(readFileSync(hostsFile, 'utf8'))[name];
  if (!addresses?.length) throw notFound(name);
  const found = addresses.map((address) => ({ address, family: 4 }));
  return options?.all ? found : found[0];
};

// `listen` looks up its host here, also if that is an address.
dns.lookup = (name, ...rest) => {
  const callback = rest.pop();
  dns.promises
    .lookup(name, rest[0])
    .then((found) => (Array.isArray(found) ? callback(null, found) : callback(null, found.address, 4)), callback);
};

for (const method of ['resolve4', 'resolve6'])
  dns.promises.Resolver.prototype[method] = (name) => Promise.reject(notFound(name));

const { listen } = Server.prototype;
Server.prototype.listen = function (...args) {
  if (args[0]?.port !== undefined) args[0].host ??= own;
  return listen.apply(this, args);
};

const { connect } = Socket.prototype;
Socket.prototype.connect = function (...args) {
  const [options] = args.flat();
  if (isOwn(options?.host)) options.host = own;
  return connect.apply(this, args);
};

syncBuiltinESMExports();
