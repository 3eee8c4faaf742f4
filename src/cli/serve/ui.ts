/** Runs `distributed ui`, and the page of `distributed up --ui`. */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { announce, CliError } from '../../apps/terminal/report.js';
import { onOrphaned, onSignals } from '../../apps/terminal/signals.js';
import type { HttpServer } from '../../apps/ui/http.js';
import { type LocalNodes, startUi } from '../../apps/ui/ui.js';
import { when } from '../data/moment.js';
import type { ClusterClientOptions } from '../shell/cluster-client.js';
import { Console } from '../shell/console.js';

/** Builds the web page on first use in a git checkout. The published package ships it prebuilt. */
export function buildPage(): void {
  const prepare = fileURLToPath(new URL('../../../scripts/prepare.mjs', import.meta.url));
  if (existsSync(prepare) && spawnSync(process.execPath, [prepare, '--page'], { stdio: ['ignore', 2, 2] }).status !== 0)
    throw new CliError('the web page could not be built; the lines above say why');
}

/** Serves the page and prints its address. The page's consoles also connect with the `client` options. */
export async function servePage(client: ClusterClientOptions, port: number, nodes?: LocalNodes): Promise<HttpServer> {
  const server = await startUi({
    addresses: client.addresses,
    port,
    nodes,
    parseMoment: when,
    openConsole: (start, emit) => new Console(client, start, emit),
  });
  announce(`web page at ${server.url}${client.database ? `?db=${client.database}` : ''}`);
  return server;
}

/** Runs until a signal arrives. */
export async function runUi(client: ClusterClientOptions, port: number): Promise<void> {
  buildPage();
  const stopRequested = new Promise<void>((stop) => {
    onSignals(
      () => stop(),
      () => process.exit(1),
    );
    onOrphaned(stop);
  });
  const server = await servePage(client, port);
  await stopRequested;
  server.close();
}
