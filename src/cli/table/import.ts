/** Runs `distributed table import` and `put`. */

import { pathToFileURL } from 'node:url';
import { readInput } from '../../apps/terminal/input.js';
import { CliError, printable, printNotice } from '../../apps/terminal/report.js';
import { describeLoad, describeRefusal } from '../../apps/transfer/import-tables.js';
import { jsonMistakeIn } from '../../apps/transfer/json/mistakes.js';
import { BadObject } from '../../apps/transfer/json/objects.js';
import { newScratch } from '../../apps/transfer/scratch.js';
import { interruptible, pluralize, withProgress } from '../../apps/transfer/streams.js';
import type { Engine } from '../../client/core/engine.js';
import { textCodec } from '../../client/db/codecs.js';
import { Keys } from '../../client/db/keys.js';
import { readyIndex } from '../../client/tables/access.js';
import { DbTable } from '../../client/tables/db-table.js';
import { withExpiry } from '../../client/tables/expires.js';
import { type Fields, type Index, objectIn, recordKey } from '../../client/tables/layout.js';
import { Load } from '../../client/tables/load/load.js';
import { existsReason } from '../../client/tables/load/plan.js';
import { definitionOf, type OpenDefinition, storedCatalog, storedIndexes } from '../../client/tables/open.js';
import { describeIndex, notBuilt } from '../../client/tables/problems.js';
import { checkAgainstStored, replacementFrom } from '../../client/tables/schema/put.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { decodeText } from '../../shared/base/text.js';
import { print } from '../verbs/output.js';
import { type Column, columnIn, columnsOf, declaredColumns, typedHeadingOf } from './columns.js';
import { maxRowBytes } from './csv.js';
import { jsonLine } from './export.js';
import type { TableFlags } from './flags.js';
import { jsonFields, rowsOf } from './rows.js';
import { storedRecords, takeDeadline, usesSchema, Validation } from './validation.js';

const sampleRecords = 100;

async function readRecord(): Promise<string> {
  const bytes = await readInput(maxRowBytes, 'which no record is; "distributed table import" reads many');
  try {
    return decodeText(bytes);
  } catch (error) {
    throw new CliError(`cannot read the input: ${(error as Error).message}`, 2);
  }
}

export async function put(engine: Engine, flags: TableFlags, name: string, json?: string): Promise<number> {
  const source = json ?? (process.stdin.isTTY ? '' : await readRecord());
  const fields = objectIn(source);
  if (!fields && source.trim() !== '') {
    const cause = jsonMistakeIn(source)?.text ?? 'this is not one object';
    throw new CliError(printable(`${cause}; put needs a JSON object, such as '{"id":"1"}'`), 2);
  }
  if (!fields) throw new CliError('put needs a JSON object: as an argument, or from a pipe or file', 2);
  const definition = await definitionFor(engine, flags, name);
  const validate = async () => {
    const deadlineMs = takeDeadline(engine, fields);
    const record = await replacementFrom(definition, jsonFields(fields, source, flags));
    for (const old of await storedRecords(engine, definition, record.conversions.length > 0 ? [record.id] : []))
      await checkAgainstStored(definition, record, old);
    return { ...record, deadlineMs };
  };
  const record = await validate().catch(({ message }: Error) => printNotice(printable(message)));
  if (!record) return 1;
  const load = await beginLoad(engine, { ...flags, replace: true }, definition, false);
  await load.write([record]);
  await load.finish();
  const ttlMs = record.deadlineMs === undefined ? -1 : Math.max(0, record.deadlineMs - engine.now());
  if (load.counts.refused === 0) await print(jsonLine(withExpiry(record.fields, ttlMs, Date.now())));
  return load.counts.refused > 0 ? 1 : 0;
}

/** Validates all of the input first, and only once, so that a bad line changes nothing. */
export async function importRecords(engine: Engine, flags: TableFlags, name: string, path: string): Promise<number> {
  const definition = await definitionFor(engine, flags, name);
  const validation = new Validation(engine, flags, definition, path);
  const { notices } = validation;
  const target = { ...flags, ...(await csvTargetOf(engine, flags, definition)), notices };
  const validateAll = async (): Promise<void> => {
    for await (const piece of rowsOf(path, flags.encoding, target)) await validation.add(piece);
  };
  // The notices can also explain a bad line.
  await withProgress(() => `validating: ${pluralize(validation.count, 'record')}`, validateAll).finally(() =>
    notices.print(),
  );
  const load = await beginLoad(engine, flags, definition, true);
  const summary = () => describeLoad(name, load, flags.dryRun).trimEnd();
  const leftovers = () => `(${summary()} before that; the table is whole, and the import can be repeated)`;
  let isInterrupted = false;
  function* untilInterrupted() {
    for (const write of validation.writes()) {
      if (isInterrupted) return;
      yield write;
    }
  }
  let writing: Promise<void> | undefined;
  const writeAll = () => {
    writing = load.write(untilInterrupted()).then(() => (isInterrupted ? undefined : load.finish()));
    return writing;
  };
  // The batches in flight will commit, so the summary waits for them.
  const settle = async (): Promise<void> => {
    isInterrupted = true;
    await writing;
  };
  await interruptible(
    () => withProgress(() => `${summary()} of ${pluralize(validation.count, 'record')}`, writeAll),
    () => `interrupted ${leftovers()}`,
    settle,
  ).catch(({ message }: Error) => Promise.reject(new CliError(`${message} ${leftovers()}`)));
  const { added, replaced, kept, refused } = load.counts;
  await print(flags.json ? jsonLine({ added, replaced, kept, refused }) : `${summary()}\n`);
  return refused > 0 ? 1 : 0;
}

/** A type comes from `--types`, the heading or the schema. Text is the default, unless the stored records disagree. */
async function csvTargetOf(engine: Engine, flags: TableFlags, definition: OpenDefinition) {
  const sample: Fields[] = [];
  for await (const { value } of new Keys(engine, recordKey(definition.name), textCodec).list('', {
    limit: sampleRecords,
  }))
    sample.push(objectIn(value) ?? {});
  const stored = columnsOf([sample], true);
  const declared = declaredColumns(definition);
  const given = flags.types?.split(',').map((text) => columnIn(text.trim()) ?? badType(text)) ?? [];
  const indexed = [...definition.shapes.values()].flatMap(({ fields }) => fields);
  const known = [...indexed, ...[...declared, ...stored, ...given].map(({ name }) => name)];
  const fieldOf = (name: string) =>
    known.includes(name) ? name : known.find((field) => field.toLowerCase() === name.toLowerCase());
  const columnsFor = (headings: readonly string[]): Column[] => {
    const bareNameOf = (heading: string) =>
      flags.asStored || headings.includes(fieldOf(heading) ?? heading) ? heading : fieldOf(heading)!;
    const names = headings.map((heading) => columnIn(heading)?.name ?? bareNameOf(heading));
    const repeated = names.find((name, at) => names.indexOf(name) < at);
    if (repeated !== undefined) throw new BadObject(`two columns are named ${jsonLine(repeated).trim()}; rename one`);
    if (!usesSchema(flags) && !names.includes('id'))
      throw new BadObject('the header has no column id; add or rename one');
    for (const column of given) if (!names.includes(column.name)) badType(typedHeadingOf(column));
    const certain = declared.filter(({ isGuess }) => !isGuess);
    const typed = [...given, ...headings.flatMap((heading) => columnIn(heading) ?? []), ...certain];
    const columnOf = (name: string) => typed.find((column) => column.name === name);
    const doubtful = stored.filter(
      ({ name, type }) => names.includes(name) && !columnOf(name) && !/text|escaped/.test(type),
    );
    const types = printable(`${[...given, ...doubtful].map((column) => typedHeadingOf(column))}`);
    if (doubtful.length > 0)
      throw new BadObject(`some columns are not text in the table; pass --types ${shellWord(types)}`);
    if (flags.asStored && typed.length === 0)
      printNotice('no heading has a type, so all columns are read as text; for an export with --plain, pass --types');
    const guesses = declared.filter(({ name }) => names.includes(name) && !columnOf(name));
    for (const { name } of guesses)
      printNotice(printable(`reading the column ${name} as text; for JSON, pass --types ${shellWord(`${name}:json`)}`));
    typed.push(...guesses);
    return names.map((name) => ({
      ...(columnOf(name) ?? { name, type: 'text', isNullable: false }),
      elements: declared.find((column) => column.name === name)?.elements,
    }));
  };
  return { fieldOf, columnsFor };
}

function badType(text: string): never {
  throw new CliError(`--types has '${text}'; it takes a column of the file, and :text, :number, :boolean or :json`, 2);
}

/** Only a definition creates a table, so that a misspelt name cannot create one without indexes. */
export async function definitionFor(
  engine: Engine,
  { definition, asStored }: TableFlags,
  name: string,
): Promise<OpenDefinition> {
  if (definition === undefined) return definitionOf(name, await storedIndexes(engine, name));
  const module = await import(pathToFileURL(definition).href).catch((error: NodeJS.ErrnoException) => {
    const reason = `${error?.message ?? error}`.replace(/ imported from .*/s, '');
    throw new CliError(`cannot load ${definition} (${reason}); pass a JavaScript module that exports the table`, 2);
  });
  // CommonJS has its exports in `default`.
  const exports: Partial<OpenDefinition>[] = Object.values({ ...module.default, ...module });
  const found = exports.find((one) => one?.name === name && one.shapes);
  if (!found) throw new CliError(`${definition} exports no result of defineTable with the name ${name}`, 2);
  return asStored ? { ...definitionOf(name), shapes: found.shapes! } : (found as OpenDefinition);
}

async function beginLoad(engine: Engine, flags: TableFlags, definition: OpenDefinition, keepsTtls: boolean) {
  const { name, shapes } = definition;
  const isNew = flags.definition !== undefined && !(await storedCatalog(engine, name));
  if (isNew && !flags.dryRun) await new DbTable(engine, definition).sync();
  const declared = [...shapes].map(([name, shape]): Index => ({ ...shape, name, token: name, ready: true }));
  const indexes = isNew ? declared : await storedIndexes(engine, name);
  const unbuilt = declared.find((index) => index.unique && !readyIndex({ indexes }, index));
  if (unbuilt) throw notBuilt(definition, describeIndex(unbuilt.name, unbuilt));
  const ifNotReplaced = flags.ifAbsent ? 'keep' : 'refuse';
  return new Load(engine, name, {
    ifExists: flags.replace ? 'replace' : ifNotReplaced,
    keepsTtls,
    dryRunWith: flags.dryRun && indexes,
    newScratch,
    onOutcome({ write, reason }) {
      if (!reason) return;
      const remedy = '; pass --replace or --if-absent';
      printNotice(describeRefusal(name, write.id, reason === existsReason ? reason + remedy : reason));
    },
  });
}
