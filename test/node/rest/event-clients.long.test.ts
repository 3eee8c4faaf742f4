/** Event streams with Python's requests, behind nginx, and with the common EventSource libraries. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, get } from 'node:http';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished, vi } from 'vitest';
import { freePort, hangMs, Program, temporaryDirectory, until } from '../../support/cluster.js';
import { assertPackages } from '../../support/packages.js';
import { read, root } from '../../support/sources.js';
import { smallNode } from './small-node.js';
import { bearer, call, open } from './support.js';

assertPackages('test/redis');
const load = createRequire(join(root, 'test/redis/'));
const awkward = 'café \u0085 \u2028 \u2029 😀';

it("Python's requests reads each event of /watch and /subscribe as one line of the right text", async () => {
  const { url } = await smallNode();
  await call(url, ['SET', 'p/é', awkward]);
  const program = `
import json, requests, sys
url, headers = sys.argv[1], {'Authorization': 'Bearer test'}
def events(path):
    lines = requests.get(url + path, headers=headers, stream=True).iter_lines(decode_unicode=True)
    return (line[6:] for line in lines if line.startswith('data: '))
keys, messages = events('/watch/p/'), events('/subscribe/news')
next(keys), next(messages)
value = json.loads(next(keys))['value']
requests.post(url, headers=headers, json=['PUBLISH', 'news', json.dumps(value, ensure_ascii=False)])
print(json.dumps([value, json.loads(next(messages).split(',', 2)[2])]))`;
  const { stdout } = await promisify(execFile)('/usr/bin/python3', ['-c', program, url], { timeout: hangMs });
  expect(JSON.parse(stdout)).toEqual([awkward, awkward]);
});

it("an nginx with only proxy_pass delivers /watch, /subscribe and the stream of the guide's web server", async () => {
  const { url } = await smallNode();
  const directory = temporaryDirectory();
  const [appPort, proxyPort] = [await freePort(), await freePort()];
  const program = join(directory, 'app.mjs');
  const code = /```js\n(.*?)```/s.exec(read('docs/guides/watch-over-http.md'))![1]!;
  writeFileSync(program, code.replace('3000', `${appPort}`));
  const app = new Program([], { program, env: { UPSTASH_REDIS_REST_URL: url, UPSTASH_REDIS_REST_TOKEN: 'test' } });
  onTestFinished(async () => void (await app.finish(0)));
  const paths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  writeFileSync(
    join(directory, 'nginx.conf'),
    `daemon off; master_process off; pid nginx.pid; events {}
    http { access_log off; ${paths.join(' ')} server { listen 127.0.0.1:${proxyPort};
      location / { proxy_pass ${url}; } location /config { proxy_pass http://127.0.0.1:${appPort}; } } }`,
  );
  const nginx = spawn('nginx', ['-p', directory, '-c', 'nginx.conf', '-e', 'error.log']);
  onTestFinished(() => void nginx.kill('SIGKILL'));
  for (const port of [appPort, proxyPort]) await until('a listener', hangMs, () => fetch(`http://127.0.0.1:${port}`));
  for (const path of ['/watch/config/', '/subscribe/news', '/config']) {
    let text = '';
    void open(`http://127.0.0.1:${proxyPort}${path}`, undefined, { method: 'GET' }).then(
      (response) => response.on('error', () => {}).on('data', (chunk) => (text += chunk)),
      () => {},
    );
    await until(`an event of ${path}`, hangMs, () => /^data: /m.test(text));
  }
});

/** Opens a stream, and returns a function that closes it. */
type Library = (url: string, onData: (data: string) => void) => () => void;

const withClass =
  (Source: new (url: string) => { onmessage: unknown; onerror: unknown; close(): void }): Library =>
  (url, onData) => {
    const source = new Source(url);
    source.onmessage = ({ data }: { data: string }) => onData(data);
    source.onerror = () => {};
    return () => source.close();
  };

const libraries: Record<string, Library> = {
  eventsource: withClass(load('eventsource').EventSource),
  'eventsource 2': withClass(load('eventsource-2')),
  'event-source-polyfill': withClass(load('event-source-polyfill').EventSourcePolyfill),
  '@microsoft/fetch-event-source': (url, onData) => {
    vi.stubGlobal('window', globalThis).stubGlobal('document', new EventTarget());
    onTestFinished(() => void vi.unstubAllGlobals());
    const stop = new AbortController();
    const onmessage = ({ data }: { data: string }) => onData(data);
    void load('@microsoft/fetch-event-source').fetchEventSource(url, { signal: stop.signal, onmessage });
    return () => stop.abort();
  },
};

/** A proxy that adds the token. It breaks the connection in the middle of each text in `cuts`, in turn. */
async function cuttingProxy(url: string, cuts: string[]): Promise<string> {
  const proxy = createServer((request, response) => {
    const headers = { ...request.headers, ...bearer('test').headers };
    const upstream = get(url + request.url, { headers }, (events) => {
      response.writeHead(events.statusCode!, { 'content-type': events.headers['content-type'] });
      events.setEncoding('utf8').on('error', () => {});
      events.on('data', (text: string) => {
        const at = cuts[0] ? text.indexOf(cuts[0]) : -1;
        if (at < 0) return void response.write(text);
        upstream.destroy();
        response.write(text.slice(0, at + cuts.shift()!.length / 2), () => response.socket?.end());
      });
    });
    response.on('close', () => upstream.on('error', () => {}).destroy());
  });
  const port = await freePort();
  await once(proxy.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close().closeAllConnections());
  return `http://127.0.0.1:${port}`;
}

it.each(Object.keys(libraries))('%s misses nothing if a listing or an event is cut short', async (name) => {
  const { url } = await smallNode();
  await call(url, ['MSET', 'p/a', 'first', 'p/b', 'listed']);
  const cuts = ['listed', 'changed'];
  const seen: string[] = [];
  const close = libraries[name]!(`${await cuttingProxy(url, cuts)}/watch/p/`, (data) => {
    const { type, value = type } = data === '' ? { type: 'empty' } : JSON.parse(data);
    if (type !== 'ready' || !seen.includes('ready')) seen.push(value);
  });
  onTestFinished(close);
  await until('the listing', hangMs, () => seen.includes('ready'));
  await call(url, ['SET', 'p/a', 'changed']);
  await until('the cut', hangMs, () => cuts.length === 0);
  await call(url, ['SET', 'p/b', 'last']);
  await until('the last change', hangMs, () => seen.includes('last'));
  expect(seen).toEqual(['reset', 'first', 'reset', 'first', 'listed', 'ready', 'changed', 'last']);
});
