/**
 * Reads the files of `consul kv export` and `consul kv import`, whose values are base64.
 *
 * Only `flags` tells their entries from ours, and Consul lets any entry omit it. So entries that both formats allow are
 * held back until another one decides. If none does, they are ours, except that an array with base64 is ambiguous.
 */
import { isUtf8 } from 'node:buffer';
import { CliError } from '../../terminal/report.js';
import { type Item, type ReportProblem, reasons, type Skip } from '../source.js';
import { BadObject, type JsonFields } from './objects.js';

const consulFields = ['key', 'flags', 'value', 'namespace', 'partition'];
/** The flags by which Consul's clients mark the keys of locks and semaphores, rounded as JSON.parse does. */
const lockFlags = [0x2ddccbc058a50c18n, 0xe0f69a2baa414de0n].map(Number);
const maxHeldChars = 16 * 1024 ** 2;

/** Go always pads. Other text has been decoded already, and `atob` would take some of it. */
const isBase64 = (value: unknown): value is string =>
  typeof value === 'string' && value.length % 4 === 0 && /^[A-Za-z\d+/]*={0,2}$/.test(value);

/** Words such as `true` and `8080` are base64 too, but have no padding, and stand for no text. */
const isEncoded = (value: string): boolean =>
  value.endsWith('=') || (value !== '' && isUtf8(Buffer.from(value, 'base64')));

/** Why an entry is not one of Consul's. */
function mistakeIn(fields: JsonFields): string | undefined {
  const other = Object.keys(fields).find((name) => !consulFields.includes(name));
  if (other !== undefined) return `there is no field ${JSON.stringify(other.slice(0, 40))}`;
  if (typeof (fields.flags ?? 0) !== 'number') return '"flags" must be a number';
  return isBase64(fields.value ?? '') ? undefined : '"value" must be base64';
}

export class ConsulReader {
  /** An array and the lines around it may come from different files, so each has a format of its own. */
  isInArray = false;
  #format: 'consul' | 'own' | undefined;
  #held: { readonly key: string; readonly value: string; readonly expiresMs: undefined }[] = [];
  #heldChars = 0;
  #scope: string | undefined;
  readonly #name: string;
  #reportFlags: ReportProblem | undefined;

  constructor(name: string, reportProblem: ReportProblem | undefined) {
    this.#name = name;
    this.#reportFlags = reportProblem;
  }

  /** Returns the items that are now decided. Unless `isTaken`, the entry is ours, and follows them. */
  add(fields: JsonFields, isInArray: boolean, keyOf: () => string): { items: (Item | Skip)[]; isTaken: boolean } {
    let items: (Item | Skip)[] = [];
    if (isInArray !== this.isInArray) {
      items = this.release();
      this.isInArray = isInArray;
      this.#format = undefined;
    }
    const isConsuls = 'flags' in fields || (isInArray && ('namespace' in fields || 'partition' in fields));
    if (this.#format === 'consul' || isConsuls) {
      if (this.#format === 'own')
        throw new BadObject('this entry is from Consul, but an earlier one is not; import them from separate files');
      this.#format = 'consul';
      return { items: items.concat(this.release(), this.#itemOf(fields, keyOf)), isTaken: true };
    }
    if (this.#format === 'own') return { items, isTaken: false };
    if (Object.keys(fields).length !== 2 || !('key' in fields) || !isBase64(fields.value)) {
      this.#format = 'own';
      return { items: items.concat(this.release()), isTaken: false };
    }
    this.#held.push({ key: keyOf(), value: fields.value, expiresMs: undefined });
    this.#heldChars += this.#held.at(-1)!.key.length + fields.value.length;
    return { items: this.#heldChars > maxHeldChars ? items.concat(this.release()) : items, isTaken: true };
  }

  /** Returns the entries that were held back. */
  release(): Item[] {
    const held = this.#held.splice(0);
    this.#heldChars = 0;
    if (this.#format === 'consul') return held.map((item) => ({ ...item, value: atob(item.value) }));
    if (!this.#format && this.isInArray && held.some(({ value }) => isEncoded(value)))
      throw new CliError(
        `${this.#name}: each "value" could be base64, as in a file for consul kv import; ` +
          'add "flags": 0 to the first entry to decode them, or "type": "string" to store them as they are',
      );
    if (held.length > 0) this.#format = 'own';
    return held;
  }

  #itemOf(fields: JsonFields, keyOf: () => string): Item | Skip {
    const mistake = mistakeIn(fields);
    if (mistake) throw new BadObject(`this is a file of Consul, in which ${mistake}; import that file unchanged`);
    const scope = JSON.stringify([fields.partition ?? 'default', fields.namespace ?? 'default']);
    this.#scope ??= scope;
    if (scope !== this.#scope)
      throw new BadObject('this is a second namespace or partition; export each by itself, and import it with --db');
    const key = keyOf();
    if (lockFlags.includes(Number(fields.flags))) return { key, skipped: reasons.consulLock };
    if (fields.flags) {
      this.#reportFlags?.("Consul's flags are not copied", `the first key with flags is ${JSON.stringify(fields.key)}`);
      this.#reportFlags = undefined;
    }
    return { key, value: atob(`${fields.value ?? ''}`), expiresMs: undefined };
  }
}
