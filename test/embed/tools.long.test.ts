/** The package under tools that load code in their own way: bundlers, and Jest with or without jsdom. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { compileFunction, createContext } from 'node:vm';
import { build } from 'vite';
import { afterAll, describe, expect, it } from 'vitest';
import { removeFolder, temporaryFolder } from '../support/cluster.js';
import { read, root } from '../support/sources.js';

const folder = temporaryFolder();
mkdirSync(join(folder, 'node_modules'));
symlinkSync(root, join(folder, 'node_modules/distributed'));
afterAll(() => removeFolder(folder));

const node = async (...args: readonly string[]): Promise<string> =>
  (await promisify(execFile)(process.execPath, args, { cwd: folder })).stdout;

it.each(['es', 'cjs'] as const)('a bundle (%s) says to keep the package external', async (format) => {
  const input = join(folder, 'app.mjs');
  writeFileSync(
    input,
    `import { startNode } from 'distributed';
    import { simulate } from 'distributed/sim';
    for (const run of [startNode({ dataDir: 'data', port: 0 }), simulate({}, async () => {})])
      run.catch((error) => console.log(error.message));`,
  );
  const entryFileNames = format === 'es' ? 'app.mjs' : 'app.cjs';
  await build({
    root: folder,
    configFile: false,
    logLevel: 'silent',
    ssr: { noExternal: true },
    build: {
      ssr: input,
      outDir: format,
      rolldownOptions: { output: { format, entryFileNames, codeSplitting: false } },
    },
  });
  expect(await node(join(format, entryFileNames))).toMatch(/^(cannot find .*: keep it external .*\n){2}$/);
});

/**
 * A `require` like that of Jest. It knows only CommonJS and these conditions of `exports`. Modules run in a context
 * that is like that of jsdom unless `globals` add to it: another Uint8Array, no setImmediate, and numbers as timers.
 */
function requireOfJest(globals = {}): (name: string) => unknown {
  const { exports } = JSON.parse(read('package.json')) as { exports: Record<string, Record<string, string>> };
  const context = createContext({
    ...{ Buffer, process, performance, URL, clearTimeout, clearInterval },
    setTimeout: (callback: () => void, ms: number) => Number(setTimeout(callback, ms)),
    setInterval: (callback: () => void, ms: number) => Number(setInterval(callback, ms)),
    ...globals,
  });
  const modules = new Map<string, { exports: unknown }>();
  const load = (path: string): unknown => {
    if (!modules.has(path)) {
      const [module, native] = [{ exports: {} }, createRequire(path)];
      modules.set(path, module);
      const require = (name: string) => (isBuiltin(name) ? native(name) : load(native.resolve(name)));
      const scope = { module, exports: module.exports, require, __filename: path, __dirname: dirname(path) };
      const run = compileFunction(readFileSync(path, 'utf8'), Object.keys(scope), { parsingContext: context });
      run(...Object.values(scope));
    }
    return modules.get(path)!.exports;
  };
  return (name) => {
    const targets = Object.entries(exports[name.replace('distributed', '.')]!);
    return load(join(root, targets.find(([condition]) => ['browser', 'require', 'default'].includes(condition))![1]));
  };
}

describe('Jest', () => {
  it('runs a node, a reader, and a client with Buffers under jsdom', async () => {
    const require = requireOfJest();
    const { startNode, Reader } = require('distributed') as typeof import('../../dist/embed/embed.js');
    const { Client } = require('distributed/client') as typeof import('../../dist/client/client.js');
    const embedded = await startNode({ dataDir: join(folder, 'jest'), port: 0, log: () => {} });
    try {
      await embedded.ready();
      const client = await Client.connect(embedded.address);
      await client.set(Buffer.from('a'), new Uint8Array([0, 255]));
      await client.set('b', (await client.get('a'))!);
      client.close();
      expect(new Reader(await embedded.reader()).get(Buffer.from('b'))).toEqual(Buffer.from([0, 255]));
    } finally {
      await embedded.stop();
    }
  });

  it('runs a simulated cluster', async () => {
    const require = requireOfJest({ setImmediate, TextDecoder, TextEncoder, Uint8Array });
    const { simulate } = require('distributed/sim') as typeof import('../../dist/sim/sim.js');
    await simulate({}, async (cluster) => expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK'));
  });
});

it('require and import give the same classes where Node.js can require an ES module', async () => {
  const code = `import('distributed').then(({ Client }) => console.log(Client === require('distributed/client').Client))`;
  expect(await node('-e', code)).toBe('true\n');
});
