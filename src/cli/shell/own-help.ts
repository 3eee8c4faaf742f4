/** HELP on a terminal for our own commands, where the node's HELP says too little, or the prompt differs. */

const aboutId = 'id is a new UUID, or 24 to 64 hexadecimal digits, and ttl is in milliseconds.';

/** What each command does, and what it replies. */
export const ownHelp: Readonly<Record<string, readonly [summary: string, replies: string]>> = {
  STATUS: [
    'Shows the leader, this node and its data. STATUS ALL shows every field.',
    'a summary; with --raw or on a pipe, all fields as JSON',
  ],
  ACQUIRE: [
    `Takes a lock for id, or with WAIT a place in its queue. PERMITS makes it a semaphore. ${aboutId}`,
    '[token, key, value] if id holds the lock, else (nil); with WITHTOKEN, a waiter gets its token',
  ],
  LEASE: [
    `Sets a key that only id can renew or release. NX requires that the key is absent or belongs to id, XX that it belongs to id. ${aboutId}`,
    'OK, or (nil) if the condition did not hold',
  ],
  RENEW: ['Gives the locks and leases of id a new TTL, in milliseconds.', '(integer) how many of them id still has'],
  RELEASE: ['Ends locks and leases of id, which cannot take them again.', '(integer) how many it has ended'],
  LOCKINFO: [
    'Lists the holders and waiters of a lock in order, by default only the first.',
    'revision, and entries of token, key and value; DETAILS adds the text of VALUE, and lastHolder',
  ],
  IFHELD: [
    'Applies the clauses of ATOMIC only while id holds that lock or lease.',
    '{"revision":42,"deleted":0}, or {"failed":0}: the position of the first condition that did not hold',
  ],
  REVERT: [
    'Atomically puts the keys between from (inclusive) and to (exclusive) back to a revision of their history. ' +
      'The short form, as in REVERT config/ 24 or REVERT config/ "2h ago", takes a prefix, shows its plan, and asks.',
    '(integer) the number of keys changed',
  ],
};
