/**
 * System records (docs/internals/formats.md, "System records"). They are in a table beside that of the users' records.
 */
import type { LiveRecord } from '../store.js';
import type { Table } from './table.js';

export class SystemRecords {
  private readonly users: Table;

  constructor(userTable: Table) {
    this.users = userTable;
  }

  /** Returns the newest live state, including unpublished writes. */
  current(key: string): LiveRecord | undefined {
    const { system, time } = this.users;
    system.time = time;
    return system.current(key);
  }

  /** Writes a system record at the current revision. */
  write(key: string, value: string, deadline = 0): void {
    this.users.system.write(key, { type: 0, value, revision: this.users.revision, deadline });
  }

  /** Deletes a record that has a value. */
  remove(key: string, revision: number): void {
    const { system } = this.users;
    system.remove(key, system.record(key)!, revision);
  }
}
