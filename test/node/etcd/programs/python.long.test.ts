/** python-etcd3. */
import { join } from 'node:path';
import { it } from 'vitest';
import { root } from '../../../support/sources.js';
import type { Process } from '../../../system/deploy/programs.js';
import { outage } from '../support/members.js';
import { background, installed, whileRunning } from '../support/programs.js';
import { secureWorkplace, workplace } from '../support/workplace.js';

function start(cwd: string, ...args: string[]): Process {
  installed('python');
  return background(['/usr/bin/python3', '-u', join(root, 'test/node/etcd/programs/client.py'), ...args], cwd);
}

async function goesOn(program: Process): Promise<void> {
  const seen = program.stdout.length;
  for (const name of ['count', 'watch'])
    await whileRunning(program, `${name} goes on`, () => program.stdout.slice(seen).split(name).length > 20);
}

it('locks, transacts, watches and keeps a lease through a killed leader and an outage', async () => {
  const { members, cwd } = await workplace();
  const leader = await members.leader();
  const program = start(cwd, members.all.find((member) => member !== leader)!.address);
  await goesOn(program);
  await leader.kill();
  await goesOn(program);
  await outage(members);
  await goesOn(program);
});

it('logs in with TLS and a password', async () => {
  const { addresses, cwd, run } = await secureWorkplace();
  await run('echo secret | distributed user add app --keys app/ --keys /locks/');
  await goesOn(start(cwd, addresses[0]!, 'certs/ca.pem', 'app', 'secret'));
});
