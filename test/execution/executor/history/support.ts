/** A simulated cluster with a declared prefix. Node 3 runs the plain TypeScript store. */
import { expect } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { Failure, type RespValue, respValue } from '../../../../src/shared/protocol/resp-client.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { type Command, RawClient } from '../../../node/server/clients/raw-client.js';
import { change, keepPipelinesWhole } from '../../../support/sim-clusters.js';

export type Value = string | null | [string];
export interface Change {
  revision: number;
  date: number;
  author: string | null;
  type: string;
  key: string;
  value: Value;
  previous: Value;
}
interface Declared {
  database: number;
  prefix: string;
  keepMs: number;
  maxBytes: number;
  bytes: number;
  floor: number;
  oldestDate: number | null;
  kind: string;
  except: string[];
}

/** A map of RESP2 as an object. An error stays its text, so that an expectation shows it. */
export function mapOf<T>(reply: unknown): T {
  if (!Array.isArray(reply)) throw new Error(`${reply}`);
  return Object.fromEntries(reply.flatMap((name, i) => (i % 2 === 0 ? [[name, reply[i + 1]]] : []))) as T;
}

export const storeOf = ({ running }: SimNode) => (running as NodeRuntime).store;

export function connect(cluster: SimCluster, id = 1) {
  const client = new RawClient(cluster, id);
  const pipeline = async (...commands: Command[]) =>
    (await client.ask(...commands)).map((reply) => {
      const { value } = respValue(reply)!;
      return value instanceof Failure ? value.text : value;
    });
  /** Returns the last reply. */
  const ask = async (...commands: Command[]) => (await pipeline(...commands)).at(-1)!;
  const list = async () => ((await ask('HISTORY LIST')) as RespValue[]).map(mapOf<Declared>);

  async function versions(key: string, limit = 1_000): Promise<Change[]> {
    const found: Change[] = [];
    for (let before: string[] = []; ; ) {
      const reply = await ask(['HISTORY', 'KEY', key, 'LIMIT', `${limit}`, ...before]);
      const page = mapOf<{ versions: unknown[]; next: number | null }>(reply);
      found.push(...page.versions.map(mapOf<Change>));
      if (page.next === null) return found;
      before = ['BEFORE', `${page.next}`];
    }
  }

  async function changes(after: number, [from, to] = ['h/', 'h0'], limit = 1_000): Promise<Change[]> {
    const found: Change[] = [];
    for (let cursor = [`${after}`]; ; ) {
      const reply = await ask(['HISTORY', 'CHANGES', from!, to!, ...cursor, 'LIMIT', `${limit}`]);
      const page = mapOf<{ revision: number; key: string | null; changes: unknown[] }>(reply);
      found.push(...page.changes.map(mapOf<Change>));
      if (page.key === null) return found;
      cursor = [`${page.revision}`, 'KEY', page.key];
    }
  }

  async function entries(verb: string, revision: number, limit: number): Promise<unknown[]> {
    const found: unknown[] = [];
    for (let from: string | null = 'h/'; from !== null; ) {
      const reply = await ask(['HISTORY', verb, from, 'h0', `${revision}`, 'LIMIT', `${limit}`]);
      const page: { entries: unknown[]; next: string | null } = mapOf(reply);
      found.push(...page.entries);
      from = page.next;
    }
    return found;
  }
  const stateAt = async (revision: number, limit = 1_000): Promise<Record<string, Value>> =>
    Object.fromEntries((await entries('RANGE', revision, limit)) as [string, Value][]);
  const diff = async (revision: number, limit = 1_000) =>
    (await entries('DIFF', revision, limit)).map(mapOf<Omit<Change, 'type'> & { revert: string }>);
  const revision = async () => mapOf<{ revision: number }>(await ask('ENTRY none')).revision;
  return { ask, pipeline, list, versions, changes, stateAt, diff, revision };
}

export async function scene(declaration: object = {}, options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('history', ['wasm', 'wasm', 'js'], options);
  cluster.startAll();
  await cluster.leader();
  keepPipelinesWhole(cluster);
  const request = (fields: object) => change(cluster, { request: 'history', prefix: btoa('h/'), ...fields });
  if ((await cluster.leader()).id !== 1) await change(cluster, { request: 'transfer', to: 1 });
  expect(await request({ action: 'add', ...declaration })).toEqual({ done: true });

  /** Kernel and twin have the same state. */
  async function expectAgreement(): Promise<void> {
    const stats = () => cluster.nodes.map((node) => storeOf(node).stats());
    await cluster.until(() => new Set(stats().map(({ revision }) => revision)).size === 1);
    const [first, ...others] = stats().map(({ stateHash, keys, logicalBytes }) => ({ stateHash, keys, logicalBytes }));
    expect(others).toEqual([first, first]);
    cluster.assertHealthy();
  }
  return { cluster, request, expectAgreement, ...connect(cluster) };
}
