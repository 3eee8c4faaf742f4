/**
 * Web servers with the real session libraries: `node sessions.mjs ADDRESS`. Prints their URLs by name, as JSON.
 * All have the same routes. `/slow` changes its session only after `/resume`.
 */
import { EventEmitter, once } from 'node:events';
import fastifyCookie from '@fastify/cookie';
import fastifySession from '@fastify/session';
import { RedisStore } from 'connect-redis';
import express from 'express';
import expressSession from 'express-session';
import Fastify from 'fastify';
import earlierFastifySession from 'fastify-session-11.1';
import { createClient } from 'redis';
import { connect } from '../../../dist/client/client.js';
import { sessionStore } from '../../../dist/client/session-store.js';

const db = connect(process.argv[2], { timeoutMs: 60_000 });
const client = await createClient({ url: `redis://${process.argv[2]}` }).connect();
const secret = 'a secret of at least thirty-two characters';
const hour = () => ({ maxAge: 3_600_000, secure: false, sameSite: 'strict' });
const gate = new EventEmitter();
// Node.js 24 warns if promisify gets a function that also returns a promise.
const call = (object, method, ...args) =>
  new Promise((resolve, reject) => {
    object[method](...args, (error, result) => (error ? reject(error) : resolve(result)));
  });

const routes = {
  visit: (request) => (request.session.visits = (request.session.visits ?? 0) + 1),
  peek: (request) => request.session.visits ?? 0,
  login: (request) => call(request.session, 'regenerate').then(() => (request.session.visits = 100)),
  logout: (request) => call(request.session, 'destroy').then(() => 0),
  reload: (request) => call(request.session, 'reload').then(() => request.session.visits),
  load: async ({ sessionStore, sessionID }) => {
    const { id, visits, cookie } = await call(sessionStore, 'load', sessionID);
    return { isSame: id === sessionID, visits, header: cookie.serialize('name', 'value').replace(/Expires=.*?; /, '') };
  },
  slow: (request) => once(gate, 'resume').then(() => routes.visit(request)),
  save: (request) => routes.visit(request) && call(request.session, 'save').then(() => request.session.visits),
  saveThenSlow: (request) => routes.save(request).then(() => routes.slow(request)),
  throwing: ({ session }) =>
    new Promise((resolve) => session.save((error) => resolve(error ? error.name : session.no.such))),
  resume: () => gate.emit('resume'),
  waiting: () => gate.listenerCount('resume'),
};

async function withExpress(store, cookie = hour()) {
  const app = express().use(expressSession({ store, secret, cookie, resave: false, saveUninitialized: false }));
  // express-session sends all but the last byte of a response before it has stored the session.
  app.get('/:route', async (request, response) => response.json(await routes[request.params.route](request)));
  const server = app.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

function withFastify(plugin, store) {
  const app = Fastify().register(fastifyCookie);
  app.register(plugin, { store, secret, cookie: hour(), saveUninitialized: false });
  app.get('/:route', async (request) => JSON.stringify(await routes[request.params.route](request)));
  return app.listen({ port: 0, host: '127.0.0.1' });
}

/** Loads a session through a store that has seen no request, and whose function options need a real one. */
routes.loadFirst = async ({ sessionID }) => {
  const store = sessionStore(db);
  const [genid, cookie] = [(request) => request.get('id'), (request) => ({ domain: request.get('host') })];
  expressSession({ store, secret, genid, cookie, resave: false, saveUninitialized: false });
  return (await call(store, 'load', sessionID)) instanceof expressSession.Session;
};

const urls = {
  express: await withExpress(sessionStore(db)),
  'express, second': await withExpress(sessionStore(db)),
  'express, connect-redis': await withExpress(new RedisStore({ client })),
  'express, options': await withExpress(sessionStore(db, { prefix: 'web/', ttlMs: 600_000, touch: false }), {}),
  fastify: await withFastify(fastifySession, sessionStore(db)),
  'fastify 11.1': await withFastify(earlierFastifySession, sessionStore(db)),
  // Later versions refuse connect-redis, which has no compareAndSet.
  'fastify 11.1, connect-redis': await withFastify(earlierFastifySession, new RedisStore({ client })),
};
console.log(JSON.stringify(urls));
