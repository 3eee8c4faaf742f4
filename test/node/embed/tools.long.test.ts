/** The package under tools that load code in their own way: bundlers, Jest and jsdom, TypeScript and Yarn. */
import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createRequire, isBuiltin } from 'node:module';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { compileFunction, createContext } from 'node:vm';
import { build } from 'vite';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { freePort, removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { assertPackages } from '../../support/packages.js';
import { read, root } from '../../support/sources.js';

const folder = temporaryDirectory();
mkdirSync(join(folder, 'node_modules'));
symlinkSync(root, join(folder, 'node_modules/distributed'));
afterAll(() => removeDirectory(folder));

const node = async (...args: readonly string[]): Promise<string> =>
  (await promisify(execFile)(process.execPath, args, { cwd: folder })).stdout;

it.each([
  'es',
  'cjs',
] as const)('bundling the package (%s) gives an error that says to keep it external', async (format) => {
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
    const { startNode, Reader } = require('distributed') as typeof import('../../../dist/node/embed/embed.js');
    const { Client } = require('distributed/client') as typeof import('../../../dist/client/client.js');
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
    const { simulate } = require('distributed/sim') as typeof import('../../../dist/testing/sim/sim.js');
    await simulate({}, async (cluster) => expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK'));
  });
});

it('require and import give the same classes where Node.js can require an ES module', async () => {
  const code = `import('distributed').then(({ Client }) => console.log(Client === require('distributed/client').Client))`;
  expect(await node('-e', code)).toBe('true\n');
});

it('a seed gives the same simulation under a slow module loader', async () => {
  const hooks = `export const resolve = (name, context, next) =>
    new Promise((done) => setTimeout(done, 200)).then(() => next(name, context))`;
  const code = `import { register } from 'node:module';
    import { simulate } from 'distributed/sim';
    const run = () => simulate({}, async (cluster) => console.log(await cluster.ask(cluster.node(1), 'SET a 1')));
    const plain = await run();
    register(${JSON.stringify(`data:text/javascript,${encodeURIComponent(hooks)}`)});
    console.log((await run()).traceHash === plain.traceHash);`;
  expect(await node('--input-type=module', '-e', code)).toBe('OK\nOK\ntrue\n');
});

describe('the tools in test/node/embed/tools', () => {
  const tool = (name: string): string => join(root, 'test/node/embed/tools/node_modules/.bin', name);
  beforeAll(() => assertPackages('test/node/embed/tools'));

  it.each(['commonjs', 'node16'])('TypeScript 5.9 compiles a CommonJS program with --module %s', async (module) => {
    const program = `import { Client as Same, startNode } from 'distributed';
      import { Client } from 'distributed/client';
      import { simulate } from 'distributed/sim';
      import { startTestServer } from 'distributed/test';
      const same: typeof Client = Same;
      console.log(typeof startNode, typeof simulate, typeof startTestServer, same === Client);`;
    writeFileSync(join(folder, `${module}.ts`), program);
    const flags = ['--strict', '--module', module, '--target', 'es2016'];
    expect(await node(tool('tsc'), ...flags, `${module}.ts`).catch(({ stdout }) => stdout)).toBe('');
    expect(await node(`${module}.js`)).toBe('function function function true\n');
  });

  it("Yarn 4 with Plug'n'Play runs the program and embedded nodes from the zipped package", async () => {
    const cwd = join(folder, 'yarn');
    mkdirSync(cwd);
    const npm = async (...args: readonly string[]) => (await promisify(execFile)('npm', args, { cwd })).stdout.trim();
    const tarball = await npm('pack', root, '--ignore-scripts', '--silent');
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ dependencies: { distributed: `file:./${tarball}` } }));
    const env = {
      ...process.env,
      YARN_NPM_REGISTRY_SERVER: await npm('config', 'get', 'registry'),
      YARN_GLOBAL_FOLDER: join(cwd, 'global'),
      YARN_ENABLE_TELEMETRY: 'false',
      // In CI, Yarn would otherwise refuse to write its lock file.
      YARN_ENABLE_IMMUTABLE_INSTALLS: 'false',
      YARN_ENABLE_HARDENED_MODE: 'false',
    };
    const yarn = async (...args: readonly string[]) =>
      (await promisify(execFile)(process.execPath, [tool('yarn'), ...args], { cwd, env })).stdout;
    await yarn('install');
    expect(readdirSync(cwd)).toContain('.pnp.cjs');
    const [port, httpPort] = [await freePort(), await freePort()];
    const program = `(async ({ startNode }) => {
      const node = await startNode({ dataDir: 'data', port: ${port}, httpPort: ${httpPort}, log() {} });
      await node.ready();
      await node.client().set('a', 'b');
      const cli = await promisify(exec)('distributed get a --at ' + node.address);
      console.log(cli.stdout.trim());
      await node.stop();
    })`;
    const esm = "import { exec } from 'node:child_process'; import { promisify } from 'node:util';";
    writeFileSync(join(cwd, 'app.mjs'), `${esm} ${program}(await import('distributed'))`);
    const cjs = "const { exec } = require('node:child_process'); const { promisify } = require('node:util');";
    writeFileSync(join(cwd, 'app.cjs'), `${cjs} ${program}(require('distributed'))`);
    for (const file of ['app.mjs', 'app.cjs']) expect(await yarn('node', file), file).toBe('b\n');
  });
});
