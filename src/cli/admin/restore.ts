/**
 * Runs `distributed backup restore` and `distributed recover`, which make a new single-node cluster in a data
 * directory.
 */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { type OpenOptions, openBackup } from '../../apps/archive/open.js';
import { CliError, printNotice } from '../../apps/terminal/report.js';
import { pluralize } from '../../apps/transfer/streams.js';
import { launchOptionTable } from '../../core/config/option-table.js';
import type { NodeLog } from '../../core/config/options.js';
import { readMeta } from '../../core/log/meta.js';
import { dateOf } from '../../core/replica/backup/file.js';
import { inMiB } from '../../core/replica/health/memory.js';
import { restoreBackup } from '../../core/replica/restore/from-backup.js';
import { type PeerReport, recoverDataDir, type Survey } from '../../core/replica/restore/from-directory.js';
import type { Successor } from '../../core/replica/restore/successor.js';
import { crc32c } from '../../core/store/crc32c.js';
import { shellSyntaxInPath } from '../../shared/base/shell-syntax.js';
import { dateText } from '../../shared/env/date-text.js';
import { memoryOfProcess } from '../../shared/env/memory.js';
import { realEnv } from '../../shared/env/real.js';
import { realDisk } from '../../shared/env/real-disk.js';
import { isConfirmed } from '../confirm.js';
import { readFlags } from '../flag.js';
import { makeTls, tlsOfNode } from '../tls.js';

export interface RestoreFlags extends OpenOptions {
  readonly dataDir: string;
  readonly id: number;
}

export interface RecoverFlags {
  readonly dataDir: string;
  readonly yes?: boolean;
  readonly force?: boolean;
}

const print = (...lines: readonly string[]): void => void process.stdout.write(`${lines.join('\n')}\n`);

const nextSteps = 'next: start this node with its usual flags, then the other nodes with empty data directories';

const describe = (dataDir: string, { id, cluster, keys, revision }: Successor): string =>
  `${dataDir} is node ${id} of the new cluster ${cluster}: ${keys} keys, revision ${revision}`;

const log: NodeLog = (_level, text) => {
  if (process.stderr.isTTY) printNotice(text);
};

export async function runRestore(file: string, flags: RestoreFlags): Promise<void> {
  const mistake = shellSyntaxInPath(flags.dataDir, existsSync);
  if (mistake) throw new CliError(`the data directory ${mistake}`, 2);
  const dataDir = resolve(flags.dataDir);
  const open = () => openBackup(file, flags);
  const options = { open, dataDir, id: flags.id, log, memoryBytes: memoryOfProcess() };
  const { header, limitBytes, successor } = await restoreBackup(realEnv(), options);
  if (limitBytes < header.state.limitBytes)
    printNotice(
      `the memory limit is ${inMiB(limitBytes)}, not ${inMiB(header.state.limitBytes)}: this machine is too small`,
    );
  const expiredKeyCount = header.state.keys - (successor ?? header.state).keys;
  print(
    `restored the backup of ${dateOf(header)}; users and passwords are those of that date`,
    successor ? describe(dataDir, successor) : `an interrupted restore of ${dataDir} is finished`,
    ...(expiredKeyCount > 0 ? [`left out ${pluralize(expiredKeyCount, 'key')} whose TTL has ended since`] : []),
    nextSteps,
  );
}

export async function runRecover({ dataDir: dataDirFlag, yes, force }: RecoverFlags, command: Command): Promise<void> {
  const dataDir = resolve(dataDirFlag);
  // Members answer only other nodes, so present the certificate of the node that owns the data directory.
  const tls = tlsOfNode(readFlags(command, launchOptionTable), '127.0.0.1', false);
  const id = tls && readMeta(realDisk(), dataDir, crc32c)?.nodeId;
  const env = realEnv(tls && id !== undefined ? makeTls(tls, id, () => {}) : undefined);
  const confirm = async (survey: Survey): Promise<void> => {
    print(...describeSurvey(dataDir, survey));
    if (!yes) await confirmRecovery();
  };
  const successor = await recoverDataDir(env, { dataDir, force, confirm, log, memoryBytes: memoryOfProcess() });
  if (successor) print(describe(dataDir, successor), `the old files are in ${successor.kept}`, nextSteps);
  else print(`${dataDir} is recovered already`, nextSteps);
}

function describeSurvey(dataDir: string, { id, cluster, lastIndex, dateMs, keys, others }: Survey): string[] {
  const describePeer = ({ member, status, failure }: PeerReport): string => {
    if (!status) return `node ${member.id} does not answer: ${failure}`;
    const nodeLabel = `node ${member.id} at ${member.address}`;
    if (status.cluster === cluster) return `${nodeLabel} still runs: stop it, and empty its data directory`;
    return `${nodeLabel} ${status.cluster === null ? 'has an empty data directory' : 'belongs to another cluster'}`;
  };
  const lastEntryText = `entry ${lastIndex}${dateMs === undefined ? '' : ` of ${dateText(dateMs)}`}`;
  return [
    `${dataDir} is node ${id} of cluster ${cluster}: ${keys} keys, and its log ends with ${lastEntryText}`,
    ...others.map(describePeer),
    others.length === 0
      ? 'nothing is lost, unless this directory is an old copy: its cluster has no other member'
      : `may be lost: writes that the other members acknowledged without this one, such as all after ${lastEntryText}`,
    'writes in this log that were never acknowledged take effect',
  ];
}

async function confirmRecovery(): Promise<void> {
  if (!process.stdin.isTTY) throw new CliError('nothing has changed; to recover without a terminal, pass --yes');
  if (!(await isConfirmed('Make a new cluster of this directory?'))) throw new CliError('nothing has changed');
}
