/** Which new nodes a cluster admits once it demands a login. */
import { expect, it, onTestFinished } from 'vitest';
import {
  freePort,
  hangMs,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../support/cluster.js';

function place() {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  const run = async (line: string) => expect(await runProgram(line.split(' '), { cwd })).toMatchObject({ code: 0 });
  /** Resolves when `count` nodes are ready, or the program has ended. */
  const start = async (line: string, count = 1): Promise<Program> => {
    const program = new Program(line.split(' '), { cwd });
    onTestFinished(async () => {
      program.signal('SIGTERM');
      await program.exited;
    });
    await until(
      'it is ready',
      hangMs,
      () => program.exit !== undefined || program.stdout.split('ready on').length > count,
    );
    return program;
  };
  return { run, start };
}

it('a node from another directory is refused, and joins after the command that the refusal names', async () => {
  const [here, elsewhere] = [place(), place()];
  const [first, second] = [await freePort(), await freePort()];
  await here.start(`--port ${first}`);
  await here.run('user rules default off');
  const line = `--id 2 --port ${second} --first-node 127.0.0.1:${first}`;
  const refused = await elsewhere.start(line);
  expect(refused.exit?.code).toBe(1);
  await here.run(/cluster add [^;]+/.exec(refused.stderr)![0]);
  expect((await elsewhere.start(line)).exit).toBeUndefined();
});

for (const mode of ['dial', 'require'])
  it(`a node's certificate replaces the invitation, with --tls ${mode}`, {
    tags: mode === 'dial' ? ['slow'] : [],
  }, async () => {
    const { run, start } = place();
    const [first, second] = [await freePort(), await freePort()];
    for (const line of ['ca', 'node 1 127.0.0.1', 'node 2 127.0.0.1']) await run(`cert ${line}`);
    const tls = (id: number) =>
      `--tls ${mode} --tls-ca certs/ca.pem --tls-cert certs/node-${id}.pem --tls-key certs/node-${id}.key`;
    await start(`--port ${first} ${tls(1)}`);
    await run('user rules default off');
    expect((await start(`--id 2 --port ${second} --join 127.0.0.1:${first} ${tls(2)}`)).exit).toBeUndefined();
  });

it('up still adds a node for each new port', async () => {
  const { run, start } = place();
  const ports = [await freePort(), await freePort(), await freePort()];
  const alone = await start(`up --ports ${ports[0]}`);
  await run('user rules default off');
  alone.signal('SIGTERM');
  await alone.exited;
  expect((await start(`up --ports ${ports.join(',')}`, 3)).exit).toBeUndefined();
});
