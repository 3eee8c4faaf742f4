/** The forms of HISTORY, for help, hints and completion at the prompt. The command table has only one row for them. */
export const historyForms = [
  ['LIST', '', 'Lists the prefixes that have a history. distributed history add declares one.'],
  ['KEY', 'key [BEFORE revision] [LIMIT n]', 'Lists the changes of a key with date and author, newest first.'],
  ['DATE', 'key unix-ms [AGO]', 'Returns the revision at a date, or so many milliseconds ago.'],
  ['WHEN', 'key revision', 'Returns the date of a revision, and the present date.'],
  ['RANGE', 'from to revision [LIMIT n]', 'Lists the keys of a range as they were at a revision.'],
  ['CHANGES', 'from to revision [KEY last] [LIMIT n]', 'Lists the changes after a revision, oldest first.'],
  ['DIFF', 'from to revision [UNTIL revision] [LIMIT n]', 'Lists the keys that have changed.'],
  ['PLAN', 'from to revision [SKIPUNKEPT] [DROPINDEXES names] [KEY next]', 'Lists what REVERT would do, and why.'],
].map(([verb, usage, summary]) => ({ verb: verb!, name: `HISTORY ${verb}`, usage: usage!, summary: summary! }));

export const historyFormOf = (command = '', verb = '') =>
  historyForms.find(({ name }) => name === `${command} ${verb}`.toUpperCase());
