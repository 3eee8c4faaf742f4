/**
 * Applies the patch of `update`. The schema must check the whole record, but takes stored values for new input.
 *
 * Invariant: an update changes only what is patched, computed, or converted in a way that is safe to repeat. A value
 * counts as stored wherever the patch repeats it, as `{ ...record, name }` and `[...record.tags, tag]` do.
 */
import type { Core } from '../../core/core.js';
import type { AnyDefinition } from '../definition.js';
import { type Fields, isObject } from '../layout.js';
import { convertedAgain, invalid } from '../problems.js';
import { Conversions } from './conversions.js';
import {
  Contents,
  copyOf,
  type Difference,
  differences,
  elementsAround,
  isSameAt,
  reorderedElements,
  valueAt,
  withValues,
} from './differences.js';
import { missingIn, warnOfMissing } from './missing-fields.js';
import { type Encoded, encode, outputOf, validated } from './records.js';
import { reshapedAmong, unstableAmong } from './stability.js';

/** One try of an update, on one version of its record. */
export class Update {
  readonly #core: Core;
  readonly #table: AnyDefinition;
  readonly #id: string;
  readonly #stored: Fields;
  #unpatchedOutput: Promise<Fields | undefined> | undefined;

  constructor(core: Core, table: AnyDefinition, id: string, stored: Fields) {
    this.#core = core;
    this.#table = table;
    this.#id = id;
    this.#stored = stored;
  }

  /** `edit` is a patch, or a function that returns one. */
  async apply(edit: unknown, ignoresUndefined: boolean): Promise<Encoded> {
    let patch = edit;
    let record: Encoded | undefined;
    try {
      if (typeof edit === 'function') patch = await edit(copyOf(this.#stored));
      if (!isObject(patch))
        throw invalid(this.#table, [{ message: 'is no object' }], 'give update an object with fields');
      const given = Object.entries(patch).filter(([, value]) => !ignoresUndefined || value !== undefined);
      record = await this.#patched(Object.fromEntries(given));
      this.#warnOfSurprises(given, record.fields);
      return record;
    } finally {
      // A missing field also explains a failure, such as that of `count + 1`.
      const isNew = ({ from }: Difference) => from === undefined || Array.isArray(from);
      if (!record || differences(this.#stored, record.fields).some(isNew))
        warnOfMissing(this.#core, this.#table, missingIn(this.#stored, await this.#unpatched()));
    }
  }

  /** What the schema makes of the stored record alone. */
  #unpatched(): Promise<Fields | undefined> {
    this.#unpatchedOutput ??= outputOf(this.#table, this.#stored);
    return this.#unpatchedOutput;
  }

  async #patched(patch: Fields): Promise<Encoded> {
    const table = this.#table;
    let input = copyOf({ ...this.#stored, ...patch });
    const record = await validated(table, copyOf(input)).catch((error: unknown) => {
      // Some schemas require a key whose value is undefined, and others refuse it.
      if (!new Contents(input).hasUndefined) throw error;
      input = copyOf(input, true);
      return validated(table, copyOf(input));
    });
    if (record.id !== this.#id)
      throw invalid(
        table,
        [{ path: ['id'], message: 'cannot change' }],
        'omit id from the patch, or insert a new record',
      );
    const changes = differences(input, record.fields);
    if (changes.length === 0) return record;
    const contents = new Contents(this.#stored);
    const ofStored = changes.filter(({ path, from }) => contents.hasPartOf(from, path));
    const added = changes.filter(({ from }) => from === undefined);
    const reshaped = await reshapedAmong(table, record.fields, [...ofStored, ...added]);
    if (reshaped.length > 0) throw convertedAgain(table, reshaped);
    const altered = ofStored.filter(({ to }) => to !== undefined);
    if (altered.length > 0) await this.#refuseConversions(input, record.fields, altered);
    Conversions.of(this.#core).learn(table, input, record);
    const kept = await this.#stripped(input, changes, contents);
    return kept.length > 0 ? encode(table, withValues(record.fields, kept)) : record;
  }

  async #refuseConversions(input: Fields, output: Fields, altered: Difference[]): Promise<void> {
    for (const change of await Conversions.of(this.#core).protectedAmong(this.#table, this.#id, altered)) {
      const unpatched = await this.#unpatched();
      const isUntouched = isSameAt(change.path.slice(0, 1), input, this.#stored);
      const followsPatch = isUntouched && unpatched && !isSameAt(change.path, unpatched, output);
      if (!followsPatch) throw convertedAgain(this.#table, [change]);
    }
    const unstable = await unstableAmong(this.#table, input, output, altered);
    if (unstable.length > 0) throw convertedAgain(this.#table, unstable);
  }

  /**
   * Returns the stored values that the schema has dropped because it does not know them: a newer program may have added
   * them. A field that the schema keeps in the stored record was removed on purpose.
   */
  async #stripped(input: Fields, changes: readonly Difference[], contents: Contents) {
    const dropped = changes.filter(({ path, to }) => to === undefined && contents.hasPath(path));
    if (dropped.length === 0) return [];
    const known = new Contents((await this.#unpatched()) ?? (await this.#withStored(input, dropped)) ?? {});
    const reordered = reorderedElements(input, changes);
    return dropped.flatMap(({ path, from }) => {
      if (known.hasPath(path)) return [];
      const elements = elementsAround(path);
      if (elements.length === 0) return [{ path, to: valueAt(this.#stored, path) }];
      if (!contents.hasAllOf(from, path)) return [];
      if (!elements.some((element) => reordered.has(element))) return [{ path, to: from }];
      const message = 'the schema reorders this array, and would lose a stored field';
      throw invalid(this.#table, [{ path, message }], 'add that field to the schema, or use put');
    });
  }

  /** The output with the stored values at these paths. It serves where the schema accepts only the patched record. */
  #withStored(input: Fields, changes: readonly Difference[]): Promise<Fields | undefined> {
    const restored = changes.map(({ path }) => ({ path, to: valueAt(this.#stored, path) }));
    return outputOf(this.#table, withValues(input, restored));
  }

  #warnOfSurprises(patch: readonly [string, unknown][], output: Fields): void {
    const { name } = this.#table;
    const warn = (kind: string, text: string) => this.#core.warn(`in the table ${name}, ${text}`, `${kind} in ${name}`);
    for (const [field, value] of patch) {
      const wasStored = Object.hasOwn(this.#stored, field);
      const isStored = Object.hasOwn(output, field);
      if (value === undefined && wasStored && isStored && !isSameAt([field], this.#stored, output))
        warn(
          `default of ${field}`,
          `update has replaced the field ${JSON.stringify(field)} by its default, because it is undefined in the ` +
            'patch; pass { ignoreUndefined: true } to keep the value, or pass the default itself',
        );
      if (value === undefined || wasStored || !/^\$|\./.test(field)) continue;
      const isMistake = /^\$(set|unset|inc|push|pull)$/.test(field) || isObject(this.#stored[field.split('.')[0]!]);
      if (!isStored || isMistake)
        warn(
          'path or operator',
          `update has ${isStored ? 'added' : 'ignored'} the field ${JSON.stringify(field)}, because a patch has ` +
            'neither paths nor operators; pass whole fields, as in (r) => ({ address: { ...r.address, city } })',
        );
    }
  }
}
