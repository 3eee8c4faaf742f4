/** Runs `distributed up` (`npm start`): a cluster on this machine, and on a terminal also the CLI. */

import { noteCluster, withInvocation } from '../../apps/terminal/call.js';
import { announce, isLogFull } from '../../apps/terminal/report.js';
import { onOrphaned, onSignals } from '../../apps/terminal/signals.js';
import type { HttpServer } from '../../apps/ui/http.js';
import { parseAddress } from '../../client/address.js';
import type { LogLevel } from '../../core/config/options.js';
import { unblockTerminal } from '../outputs.js';
import { historyPath } from '../shell/history.js';
import { Terminal } from '../shell/terminal.js';
import { Supervisor, type SupervisorOptions } from './supervisor.js';

interface UpOptions extends Pick<SupervisorOptions, 'ports' | 'dataDir' | 'nodeFlags' | 'restPort' | 'etcdPorts'> {
  /** Defaults to `warn`. On a terminal, the default shows only errors, unavailability and the user's mistakes. */
  readonly logLevel: LogLevel | undefined;
  /** The web page's port (0 for any free port), or undefined for no page. */
  readonly uiPort: number | undefined;
  readonly timeoutMs: number | undefined;
  readonly reconnectMs: number;
}

/** Runs until the user leaves the CLI or a signal arrives. Resolves with the exit code when all nodes have ended. */
export async function runUp(options: UpOptions): Promise<number> {
  const ui = options.uiPort === undefined ? undefined : await import('./ui.js');
  ui?.buildPage();
  let page: HttpServer | undefined;
  const interactive = process.stdin.isTTY === true && process.stdout.isTTY === true;
  if (!interactive) unblockTerminal('stdout', 'stderr');
  let terminal: Terminal | undefined;
  const isDefaultLogLevel = options.logLevel === undefined;
  const log = (line: string) => {
    if (terminal) terminal.note(withInvocation(line));
    else if (!isLogFull()) process.stderr.write(`${withInvocation(line)}\n`);
  };
  const supervisor = new Supervisor({
    ...options,
    logLevel: options.logLevel ?? (interactive ? 'error' : 'warn'),
    stopsSilently: isDefaultLogLevel,
    ready: announce,
    log,
    // Without a terminal, the log has this line already.
    unavailable: (line) => isDefaultLogLevel && interactive && log(line),
  });
  noteCluster(supervisor.addresses);
  let exitCode = 0;
  let stop: () => void = () => {};
  const stopRequested = new Promise<void>((resolve) => {
    stop = resolve;
  });
  onSignals(stop, () => {
    exitCode = 1;
    void supervisor.kill().then(() => process.exit(exitCode));
  });
  onOrphaned(stop);
  try {
    const isStarted = await Promise.race([supervisor.start().then(() => true), stopRequested]);
    const client = { ...options, addresses: supervisor.addresses.map(parseAddress) };
    if (isStarted && options.restPort) announce(`commands over HTTP on 127.0.0.1:${options.restPort}`);
    if (isStarted && options.etcdPorts) {
      const { prepareEtcd } = await import('./etcd.js');
      await Promise.race([prepareEtcd(client.addresses, options.etcdPorts), stopRequested]);
    }
    if (isStarted) page = await ui?.servePage(client, options.uiPort!, supervisor);
    if (interactive) {
      terminal = makeTerminal(options, supervisor.addresses);
      process.stderr.write('HELP lists the commands; Ctrl-D leaves and stops the nodes.\n');
      await Promise.race([terminal.start(), stopRequested, supervisor.failed]);
      await Promise.race([terminal.exited, stopRequested, supervisor.failed]);
      terminal.close();
      exitCode ||= await terminal.exited;
    } else await Promise.race([stopRequested, supervisor.failed]);
  } finally {
    terminal?.close();
    terminal = undefined;
    page?.close();
    await supervisor.stop();
  }
  return exitCode;
}

function makeTerminal(options: UpOptions, addresses: readonly string[]): Terminal {
  return new Terminal({
    addresses: addresses.map(parseAddress),
    timeoutMs: options.timeoutMs,
    reconnectMs: options.reconnectMs,
    input: process.stdin,
    output: process.stdout,
    historyPath: historyPath(),
    wholeCluster: true,
  });
}
