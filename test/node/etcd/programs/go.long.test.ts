/** etcd's Go client 3.5. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { example } from '../support/guide.js';
import { outage, throughFaults } from '../support/members.js';
import { background, compileGo, whileRunning } from '../support/programs.js';
import { workplace } from '../support/workplace.js';

it("runs the guide's program", async () => {
  const { addresses, cwd, run } = await workplace();
  writeFileSync(join(cwd, 'main.go'), example('Go', 'go', addresses));
  const program = compileGo(join(cwd, 'main.go'), cwd);
  expect(await run(`${program}; ${program}`)).toBe('created: true\ncreated: false\n');
});

it('keeps the promises of mutex, election, STM, watch and session through faults and an outage', async () => {
  const { members, addresses, cwd, runUntilDone } = await workplace();
  const recipes = background([compileGo('test/node/etcd/programs/recipes.go', cwd), ...addresses], cwd);
  const goesOn = async (): Promise<void> => {
    const seen = recipes.stdout.length;
    for (const name of ['mutex', 'service', 'election', 'candidate', 'stm', 'watch'])
      await whileRunning(recipes, `${name} goes on`, () => recipes.stdout.slice(seen).split(name).length > 20);
  };
  await throughFaults(members, goesOn);
  await outage(members);
  await goesOn();
  expect(await runUntilDone('etcdctl get alive --keys-only')).toBe('alive\n\n');
});
