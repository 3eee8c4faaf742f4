/**
 * The text for each failed check in the kernel. Codes below 200 belong to the state half (assembly/memory/memory.ts),
 * codes from 200 on to a front (assembly/front/front.ts).
 */
const texts: Readonly<Record<number, string>> = {
  1: 'freed an address that does not belong to an allocated block',
  2: 'a write went outside its block: the canary beside the block has changed',
  3: 'the accounting of the allocator is wrong: a page is not on the list where it belongs',
  4: 'the table is full: it could not grow in time',
  5: 'too many pinned revisions',
  6: 'unpinned a revision that is not pinned',
  7: 'found no memory although it had been reserved',
  8: 'a staged record has a bad header: wrong magic, format or length, or its index does not follow the previous one',
  9: 'a record was staged where there is no space for it',
  10: 'a chain of versions is broken: a superseded record is not linked to its successor',
  11: 'a scan found more keys in one slot than a slot can hold',
  12: 'the page map is wrong: memory that was added is not in it',
  13: 'entries were applied out of order',
  14: 'too many reader threads, or a reader was not fenced off before a load',
  15: 'the functions of a snapshot were called out of order',
  16: 'the functions of a load were called out of order',
  17: 'a record with a deadline is not in the index of deadlines',
  18: 'compaction was to move a block whose record is not in the table',
  19: 'the record of a session disappeared while one of its commands ran',
  20: 'found no memory for outcomes or replies',
  21: 'the requests of an entry do not match its commands',
  22: 'a sequence number is out of order',
  23: 'the table has no key of that name, or no name left for a key',
  24: 'the index of keys and the table do not hold the same keys',
  25: 'the arenas and the stubs of spilled values do not match',
  201: 'the open entry does not fit in its region',
  203: 'a connection record is inconsistent',
  204: 'a transaction record is inconsistent',
  205: 'the texts do not fit in their region',
  207: 'the texts of a command do not fit in their buffer',
};

/** An invariant of the kernel does not hold. The process must not use the kernel's memory any more. */
export class KernelError extends Error {
  readonly code: number;
  constructor(code: number) {
    super(`kernel check ${code} failed: ${texts[code] ?? 'unknown check'}`);
    this.name = 'KernelError';
    this.code = code;
  }
}
