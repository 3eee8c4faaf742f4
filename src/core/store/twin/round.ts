/**
 * Applies the effects of a well-formed round (../rounds.ts). It can stop between any two effects, and continue later.
 */
import { Cause } from '../history.js';
import { EffectCode, EffectFlag, EffectReader } from '../rounds.js';
import type { LiveRecord } from '../store.js';
import type { Sessions } from './sessions.js';
import type { Table } from './table.js';

/** An effect counts as one unit of work, and one more for every 1,024 bytes. */
const BYTES_PER_UNIT = 1_024;

export class Effects {
  private readonly table: Table;
  private readonly sessions: Sessions;
  private readonly effect: EffectReader;

  constructor(effects: Uint8Array, table: Table, sessions: Sessions) {
    this.table = table;
    this.sessions = sessions;
    this.effect = new EffectReader(effects);
  }

  /** Does about `units` units of work. True when no effect is left. */
  step(units: number): boolean {
    const effect = this.effect;
    for (let left = units; left > 0 && effect.next(); left -= 1 + effect.valueLength / BYTES_PER_UNIT) this.execute();
    return effect.done;
  }

  private execute(): void {
    const { effect } = this;
    const { code, key, deadline } = effect;
    if ((effect.flags & EffectFlag.first) !== 0) this.table.revision++;
    const { revision } = this.table;
    const table = code === EffectCode.page || code === EffectCode.deletePage ? this.table.pages : this.table;
    const liveRecord = table.current(key);
    const keepsPages = liveRecord !== undefined && (effect.flags & EffectFlag.keepsPages) !== 0;
    if (code === EffectCode.author) this.table.history.author = key;
    else if (code === EffectCode.session) this.sessions.write(key, effect.value);
    else if (code === EffectCode.trash) table.appendTrash(effect.value, revision);
    else if (code === EffectCode.wipe) table.wipe(revision);
    else if (code === EffectCode.delete || code === EffectCode.deletePage) {
      const cause = (effect.flags & EffectFlag.evicts) !== 0 ? Cause.evict : Cause.delete;
      if (liveRecord !== undefined) table.remove(key, table.record(key)!, revision, keepsPages, cause);
    } else {
      const value = this.newValue(liveRecord);
      if (value === undefined) return;
      const type = code === EffectCode.deadline ? liveRecord!.type : effect.type;
      table.history.isLeasing = (effect.flags & EffectFlag.leases) !== 0;
      table.write(key, { type, value, revision, deadline }, keepsPages);
      table.history.isLeasing = false;
    }
  }

  /** The value that the effect writes. Undefined if it reuses an old value that is missing or has the wrong length. */
  private newValue(liveRecord: LiveRecord | undefined): string | undefined {
    const { effect } = this;
    if (effect.code !== EffectCode.deadline && !effect.isSplice) return effect.value;
    if (liveRecord?.value.length !== effect.oldLength) return undefined;
    return effect.isSplice ? effect.spliced(liveRecord.value) : liveRecord.value;
  }
}
