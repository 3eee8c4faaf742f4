/** The forms of HISTORY, for help, hints and completion at the prompt. The command table has only one row for them. */
const formOf = ([verb, usage, summary]: string[]) => ({
  verb: verb!,
  name: `HISTORY ${verb}`,
  usage: usage!,
  summary: summary!,
});

/** The verbs of `distributed history`, which the prompt runs too. */
export const historyVerbs = [
  ['ADD', 'prefix [--keep 90d]', 'Records every change under a prefix from now on.'],
  ['LIST', '', 'Lists the prefixes that have a history.'],
  ['LOG', '[prefix] [--since when]', 'Lists every change with revision, date and author, oldest first.'],
  ['SHOW', 'key', 'Lists the versions of a key, newest first.'],
  ['DIFF', 'prefix when [when]', 'Shows the keys that have changed since a moment, or between two.'],
  ['REVERT', 'prefix when', 'Shows its plan, asks, and puts the keys back in one atomic change.'],
  ['TRIM', 'prefix --before when', 'Erases old values.'],
  ['REMOVE', 'prefix', 'Ends the history of a prefix, and erases it. The keys stay.'],
].map(formOf);

/** The forms that a node answers. */
export const nodeForms = [
  ['KEY', 'key [BEFORE revision] [LIMIT n]', 'Lists the changes of a key with date and author, newest first.'],
  ['DATE', 'key unix-ms [AGO]', 'Returns the revision at a date, or so many milliseconds ago.'],
  ['WHEN', 'key revision', 'Returns the date of a revision, and the present date.'],
  ['RANGE', 'from to revision [LIMIT n]', 'Lists the keys of a range as they were at a revision.'],
  ['CHANGES', 'from to revision [KEY last] [LIMIT n]', 'Lists the changes after a revision, oldest first.'],
  ['DIFF', 'from to revision [UNTIL revision] [LIMIT n]', 'Lists the keys that have changed.'],
  ['LEASED', 'key ...', "Lists those of the keys that belong to a lease of etcd's API."],
  ['PLAN', 'from to revision [SKIPUNKEPT] [DROPINDEXES names] [KEY next]', 'Lists what REVERT would do, and why.'],
].map(formOf);

export const historyForms = [...historyVerbs, ...nodeForms];

/** DIFF has two forms, of which only the node's has words after its third operand. */
export const historyFormOf = (command = '', [verb, ...operands]: readonly string[]) =>
  historyForms.filter(({ name }) => name === `${command} ${verb}`.toUpperCase()).at(operands[2] ? -1 : 0);
