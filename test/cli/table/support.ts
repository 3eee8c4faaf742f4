import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Users, userOf } from '../../client/tables/support.js';
import { together } from '../../client/transactions/support.js';
import { Cluster, hangMs, removeDirectory, runProgram, temporaryDirectory } from '../../support/cluster.js';
import { root } from '../../support/sources.js';

export const clientUrl = pathToFileURL(join(root, 'dist/client/client.js'));

/** A module like an application's, whose schema turns addresses into lower case. */
const definition = `import { defineTable } from '${clientUrl}';
  const validate = ({ junk, ...user }) =>
    user.email ? { value: { ...user, email: user.email.toLowerCase() } } : { issues: [{ message: 'no email' }] };
  const jsonSchema = { input: () => ({ properties: { score: { type: 'integer' }, note: {}, shape: { oneOf: [{ type: 'object' }] } } }) };
  export const Users = defineTable('app/users', {
    schema: { '~standard': { validate, jsonSchema } },
    unique: { email: ['email'] },
    indexes: { byTeam: ['team', 'score'] },
  });`;

/** Starts a node with some users. `run` splits its command at spaces, and works in a directory with `tables.mjs`. */
export async function withUsers(count: number) {
  const cluster = await Cluster.start({ size: 1 });
  const cwd = temporaryDirectory();
  const at = `127.0.0.1:${cluster.nodes[0]!.port}`;
  const db = connect(at, { timeoutMs: hangMs });
  onTestFinished(async () => {
    await db.close();
    await cluster.stop();
    removeDirectory(cwd);
  });
  writeFileSync(join(cwd, 'tables.mjs'), definition);
  const users = db.table(Users);
  await together(count, (n) => users.insert(userOf(n)));
  const run = (command: string, input: string | Buffer = '', env = {}) =>
    runProgram([...command.split(' '), '--at', at], { input, cwd, env, deadlineMs: 4 * hangMs });
  return { at, cwd, db, users, run };
}
