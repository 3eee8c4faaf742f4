/** The requests of the Tables view. They use the client library, so every write maintains the catalog's indexes. */

import { hasCode } from '../../client/core/errors.js';
import type { Target } from '../../client/db/keys.js';
import type { Access } from '../../client/tables/access.js';
import { openTable } from '../../client/tables/db-table.js';
import { expiresField, takeTtl } from '../../client/tables/expires.js';
import { type Fields, isObject, recordKey } from '../../client/tables/layout.js';
import { definitionOf, storedIndexes, tableNames } from '../../client/tables/open.js';
import { isTableError } from '../../client/tables/problems.js';
import { query } from '../../client/tables/query.js';
import { inTransaction, run } from '../../client/tables/run.js';
import { encode } from '../../client/tables/schema/records.js';
import { selectPage } from '../../client/tables/selection.js';
import { change } from '../../client/tables/write.js';
import { firstRoundedNumber } from '../../shared/base/json-numbers.js';
import type { Cell, RecordEdit, RecordQuery, Requests, TableCheck } from './api.js';
import type { Engines } from './engines.js';
import type { Link } from './link.js';
import { PolledJobs } from './polled-jobs.js';
import { messageOf, UiError } from './problem.js';

const maxNames = 500;
const pageRecords = 50;
const maxColumns = 100;
const maxCellLength = 200;
const orphanedClaim =
  'An index still reserves a unique value of this record for one that no longer has it. Click Verify, and then Repair.';

type Reply<Name extends keyof Requests> = Promise<Requests[Name]['reply']>;

export class Tables {
  readonly #engines: Engines;
  readonly #searches = new PolledJobs<{ names: readonly string[]; isCut: boolean }>();
  readonly #checks = new PolledJobs<TableCheck>();

  constructor(engines: Engines) {
    this.#engines = engines;
  }

  list(link: Link, prefix: string, job: string): Reply<'tables'> {
    return this.#searches.poll(job, { names: [], isCut: false }, (report, signal) =>
      this.#engines.use(link, async (engine) => {
        const target: Target = { read: (args) => engine.read(args, { signal }), write: (args) => engine.write(args) };
        const names: string[] = [];
        for await (const name of tableNames(target, prefix)) {
          const isCut = names.push(name) === maxNames;
          report({ names: names.sort(), isCut });
          if (isCut) return;
        }
      }),
    );
  }

  describe(link: Link, name: string): Reply<'table'> {
    return this.#engines.use(link, async (engine) => {
      const stored = await storedIndexes(engine, name);
      return {
        count: await link.read<number>('COUNT', recordKey(name)),
        indexes: [...definitionOf(name, stored).shapes].map(([name, shape]) => ({ name, ...shape })),
        unbuilt: stored.filter(({ ready }) => !ready).map((index) => index.name),
      };
    });
  }

  page(link: Link, name: string, { index, ...options }: RecordQuery): Reply<'records'> {
    return this.#engines.use(link, async (engine) => {
      const table = definitionOf(name, await storedIndexes(engine, name));
      const what = selectPage('page', table, index, { ...options, limit: pageRecords });
      if (!what) throw new UiError('invalid', 'The cursor is not one of this index.');
      const itemOf = (id: string, record?: Fields) => ({ id, record: record?.id === id ? record : undefined });
      const { next, ...page } = await run(engine, table, (access) => query(access, { ...what, itemOf }));
      const items = page.items as ReturnType<typeof itemOf>[];
      const fields = new Set(items.flatMap(({ record = {} }) => Object.keys(record)));
      fields.delete('id');
      const columns = [...fields].slice(0, maxColumns);
      const rows = items.map(({ id, record }) => ({
        id,
        isDamaged: !record,
        cells: record ? columns.map((field) => cellOf(record, field)) : [],
      }));
      return { columns, rows, next, isCut: fields.size > maxColumns };
    });
  }

  write(link: Link, name: string, edit: RecordEdit): Reply<'writeRecord'> {
    return this.#engines.use(link, async (engine) => {
      const table = definitionOf(name, await storedIndexes(engine, name));
      const record = edit.text === undefined ? undefined : parseRecord(edit.text);
      const ttlMs = record && takeTtl(record, Date.now());
      if (ttlMs !== undefined && ttlMs <= 0)
        throw new UiError('invalid', `The time in ${expiresField} has passed. Change it, or remove the field.`);
      const next = record && encode(table, record);
      const id = edit.id ?? next?.id;
      if (id === undefined) throw new UiError('invalid', "The request should have 'id' or 'text'.");
      if (next && next.id !== id)
        throw new UiError('invalid', 'The id of a record cannot change. Add a new record, and delete this one.');
      const isInsert = edit.id === undefined;
      const operation = async (access: Access) => {
        // Without this check, the write would recreate a table that has just been dropped.
        await storedIndexes(access.target, name);
        const [old] = await access.read([recordKey(name, id)]);
        if (!isInsert && !old) throw new UiError('refused', 'The record no longer exists. Nothing was written.');
        if (!isInsert && edit.revision !== null && old?.revision !== edit.revision)
          throw new UiError('conflict', 'The record has changed since it was read. Nothing was written.');
        return change(access, { id, isInsert, next, ttlMs });
      };
      try {
        await inTransaction(engine, table, operation, {});
        return { id };
      } catch (error) {
        if (hasCode(error, 'bad-value')) throw new UiError('refused', orphanedClaim);
        if (!isTableError(error, 'duplicate')) throw error;
        return { id, duplicate: { id: error.cause.id, fields: table.shapes.get(error.cause.index)?.fields ?? ['id'] } };
      }
    });
  }

  verify(link: Link, name: string, repair: boolean, job: string): Reply<'verifyTable'> {
    const clean = { records: 0, missing: 0, extra: 0, invalid: [] };
    return this.#checks.poll(job, clean, (report, signal) =>
      this.#engines.use(link, async (engine) => {
        const table = await openTable(engine, name);
        report(await table.verify({ repair, signal, onProgress: ({ records }) => report({ ...clean, records }) }));
      }),
    );
  }
}

function cellOf(record: Fields, field: string): Cell | null {
  if (!Object.hasOwn(record, field)) return null;
  const value = record[field];
  const isJson = typeof value !== 'string';
  const text = isJson ? JSON.stringify(value) : value;
  if (text.length <= maxCellLength) return { text, isJson };
  return { text: `${text.slice(0, maxCellLength).replace(/[\ud800-\udbff]$/, '')}…`, isJson };
}

function parseRecord(text: string): Fields {
  let record: unknown;
  try {
    record = JSON.parse(text);
  } catch (error) {
    throw new UiError('invalid', `The record is not valid JSON (${messageOf(error)}). Correct it, and save again.`);
  }
  if (!isObject(record)) throw new UiError('invalid', 'A record must be a JSON object, such as {"id": "1"}.');
  const rounded = firstRoundedNumber(text);
  if (rounded)
    throw new UiError(
      'invalid',
      `The number ${rounded} would be rounded. Put it in double quotes to store it as text.`,
    );
  return record;
}
