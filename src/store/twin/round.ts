/** Carries out the effects of a well-formed round (../rounds.ts). It can stop between any two, and continue later. */
import { EffectCode, EffectFlag, EffectReader } from '../rounds.js';
import type { Operations } from './operations.js';
import type { Sessions } from './sessions.js';
import type { Table } from './table.js';

/** An effect counts as one unit of work, and one more for every 1,024 bytes. */
const BYTES_A_UNIT = 1_024;

export class Effects {
  private readonly table: Table;
  private readonly operations: Operations;
  private readonly sessions: Sessions;
  private readonly effect: EffectReader;

  constructor(effects: Uint8Array, table: Table, operations: Operations, sessions: Sessions) {
    this.table = table;
    this.operations = operations;
    this.sessions = sessions;
    this.effect = new EffectReader(effects);
  }

  /** Does about `units` units of work. True when no effect is left. */
  step(units: number): boolean {
    const effect = this.effect;
    for (let left = units; left > 0 && effect.next(); left -= 1 + effect.valueLength / BYTES_A_UNIT) this.carryOut();
    return effect.done;
  }

  private carryOut(): void {
    const { table, effect } = this;
    const { code, key, deadline } = effect;
    if ((effect.flags & EffectFlag.first) !== 0) table.revision++;
    const { revision } = table;
    const record = table.record(key);
    const live = table.live(record);
    if (code === EffectCode.put) this.operations.put(key, record, { type: 0, value: effect.value, revision, deadline });
    else if (code === EffectCode.session) this.sessions.write(key, effect.value);
    else if (code === EffectCode.wipe) this.wipe();
    else if (live === undefined) return;
    else if (code === EffectCode.delete) table.remove(key, record!, revision);
    else if (live.value.length === effect.keptLength) {
      this.operations.put(key, record, { type: live.type, value: live.value, revision, deadline });
    }
  }

  private wipe(): void {
    const table = this.table;
    for (const key of table.allKeys()) {
      const record = table.record(key)!;
      if (record.value !== undefined) table.remove(key, record, table.revision);
    }
  }
}
