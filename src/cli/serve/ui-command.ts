/** The command `distributed ui`, and the flags of `up` for the same page. */
import type { Command } from 'commander';
import { type AtFlags, addAt, dbFlag } from '../at.js';
import { option } from '../flag.js';
import * as values from '../values.js';

const portFlag = (name: string) =>
  option(`${name} <port>`, 'port of the web page (default: any free one)', values.integer(0, 65_535)).env(
    'DISTRIBUTED_UI_PORT',
  );

const uiHelp = `
Examples:
  distributed ui
  distributed ui --at 10.0.0.1:8080 --tls-ca certs/ca.pem --user app

It prints the address of the page, which only this machine can open. The address has a random token:
treat it like the user's password. Ctrl-C stops the server.
Exit codes: 0 stopped on request; 1 error, such as a port in use; 2 wrong usage.`;

export function addUi(program: Command): void {
  program.commands
    .find((command) => command.name() === 'up')!
    .option('--ui', 'also serve a web page, which can kill, freeze and restart the nodes')
    .addOption(portFlag('--ui-port'));
  addAt(program.command('ui'), 'client')
    .addOption(dbFlag())
    .summary('serve a web page that shows a cluster, its keys and its locks')
    .description('Serves a web page on 127.0.0.1, as a client of a cluster.')
    .addOption(portFlag('--port'))
    .addHelpText('after', uiHelp)
    .action(async (flags: AtFlags & { readonly port?: number }) => {
      const { runUi } = await import('./ui.js');
      await runUi(
        { addresses: flags.at, database: flags.db, timeoutMs: undefined, reconnectMs: 5_000 },
        flags.port ?? 0,
      );
    });
}
