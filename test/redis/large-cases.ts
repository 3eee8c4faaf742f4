const MIB = 1024 ** 2;

/** The cases of programs/large.mjs, at sizes that take seconds. */
export const largeCases = [
  ['string', 2 * MIB],
  ['backup', 2 * MIB],
  ['largeJob', 2 * MIB],
  ['getJobs', 10e6],
  ['getChildrenValues', 10e6],
  ['queueEvents', 10e6],
  ['flow', 5_000],
  ['addBulk', 5_000],
  ['stalled', 5_000],
  ['drain', 35_000],
  ['clean', 35_000],
  ['removeOnComplete', 35_000],
  ['obliterate', 5_000],
] as const;
