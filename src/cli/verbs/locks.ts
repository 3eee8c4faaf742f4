/** `locks`: lists holders and waiters, and forces a release. */

import { CliError, printNotice, table } from '../../apps/terminal/report.js';
import { stampOf, suffixOf } from '../../client/coordination/keys.js';
import type { Listing } from '../../client/coordination/lock.js';
import type { Core } from '../../client/core/core.js';
import { rangePageOf } from '../../client/core/reply-decoders.js';
import type { Word } from '../../client/line-codec.js';
import { rangePages } from '../../client/range.js';
import { prefixEnd } from '../../shared/base/prefix.js';
import { lockNameOf, queuePrefix } from '../../shared/protocol/lock-keys.js';
import { quoted, quoteIfAmbiguous, textOf } from '../display/words.js';
import { withCluster } from './cluster.js';
import type { LocksFlags } from './flags.js';
import { isTerminal, jsonLine, print } from './output.js';

interface KeyPage {
  readonly keys: readonly Buffer[];
  readonly next: Buffer | null;
}

type Place = Awaited<ReturnType<typeof placesOf>>[number];

export function runLocks(name: string | undefined, flags: LocksFlags): Promise<number> {
  if (name === '') throw new CliError('the name of the lock must not be empty', 2);
  if (flags.release && name === undefined) throw new CliError('--release needs the name of a lock', 2);
  if (flags.token !== undefined && !flags.release) throw new CliError('--token needs --release', 2);
  return withCluster(flags, async (core) => {
    const names = name === undefined ? await findNames(core) : [Buffer.from(name)];
    let places: Place[] = [];
    for (const one of names) for (const place of await placesOf(core, one)) places.push(place);
    if (flags.release) places = await release(core, places, flags);
    await print(flags.json ? places.map(asJson).join('') : asTable(places));
    if (places.length > 0 || name === undefined) return 0;
    if (isTerminal) printNotice(`the lock ${quoted(name)} has no ${flags.token ? 'such token' : 'holder'}`);
    return 1;
  });
}

/** The keys of locks may lie anywhere, so this lists all keys. */
async function findNames(core: Core): Promise<Buffer[]> {
  const names = new Set<string>();
  const read = (args: Word[]) => core.read(args) as Promise<unknown> as Promise<KeyPage>;
  for await (const { keys } of rangePages<Word, KeyPage>(read, { from: '', to: '', pageKeys: 2_000 }))
    for (const name of keys.map((key) => lockNameOf(key.toString('latin1')))) if (name) names.add(name);
  return [...names].map((name) => Buffer.from(name, 'latin1'));
}

async function placesOf(core: Core, name: Buffer) {
  const found: ({ name: Buffer; key: Buffer; stored: Buffer; token: number } & ReturnType<typeof suffixOf>)[] = [];
  // This comes first, so that a waiter never seems to hold the lock beside its predecessor.
  const { lastHolder = 0 } = (await core.read(['LOCKINFO', name, 'DETAILS'])) as unknown as Listing;
  const from = Buffer.from(queuePrefix(name.toString('latin1')), 'latin1');
  const read = (args: Word[]) => core.read(args).then(rangePageOf);
  for await (const { entries } of rangePages(read, { from, to: prefixEnd(from), flags: ['REVISIONS'] }))
    for (const [key, stored] of entries)
      if (stored && stampOf(stored) > 0) found.push({ name, key, stored, token: stampOf(stored), ...suffixOf(stored) });
  found.sort((a, b) => a.token - b.token);
  const holds = (token: number) => token <= Math.max(lastHolder, found[0]!.token);
  return found.map((place) => ({ ...place, state: holds(place.token) ? 'holds' : 'waits' }));
}

/** Returns the place that it has deleted, if any. A successor has another key or value, so it is never affected. */
async function release(core: Core, places: readonly Place[], { token }: LocksFlags): Promise<Place[]> {
  const chosen = places.filter((place) => (token === undefined ? place.state === 'holds' : place.token === token));
  if (chosen.length > 1) throw new CliError(`this semaphore has ${chosen.length} holders; choose one with --token`, 2);
  const [place] = chosen;
  const answer = place && (await core.write(['ATOMIC', 'IFVALUE', place.key, place.stored, 'DEL', place.key]));
  return place && 'deleted' in (answer as object) ? [{ ...place, state: 'released' }] : [];
}

const asJson = ({ name, token, state, host, pid, label, value }: Place): string =>
  jsonLine({ name, token, state, host, pid, label, value: value || undefined });

function asTable(places: readonly Place[]): string {
  const rows = places.map(({ name, token, state, host = '', pid = '', label, value }) => [
    quoteIfAmbiguous(textOf(name)),
    ...[token, state, host, pid, label ?? value].map(String),
  ]);
  const headings = ['name', 'token', 'state', 'host', 'pid', 'label or value'];
  return rows.length === 0 ? '' : table([headings, ...rows], (heading) => heading !== 'token' && heading !== 'pid');
}
