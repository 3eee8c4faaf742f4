/**
 * How long the tests of whole clusters run: shortly by default, for any time if `npm run soak` sets these variables
 * (tools/soak.mjs).
 */
const { SOAK_ROUNDS, SOAK_SECONDS, SOAK_FACTOR, SOAK_LOAD_SECONDS, SOAK_LEADER_DEATHS } = process.env;
const soaking = [SOAK_ROUNDS, SOAK_SECONDS, SOAK_FACTOR, SOAK_LOAD_SECONDS].some((value) => value !== undefined);

export const soak = {
  /** Rounds of kills, unless `seconds` is set. */
  rounds: SOAK_SECONDS === undefined ? Number(SOAK_ROUNDS ?? 6) : Number.POSITIVE_INFINITY,
  /** Rounds that kill leaders only. */
  leaderDeaths: Number(SOAK_LEADER_DEATHS ?? 3),
  seconds: Number(SOAK_SECONDS ?? Number.POSITIVE_INFINITY),
  /** Factor for the numbers of operations, commits and faults. */
  factor: Number(SOAK_FACTOR ?? 1),
  /** Least duration of full load. */
  loadSeconds: Number(SOAK_LOAD_SECONDS ?? 0),
  applicationMinutes: Number(process.env.SOAK_APPLICATION_MINUTES ?? 2),
  /** Timeout of one test. */
  timeoutMs: soaking ? 24 * 3_600_000 : 600_000,
  /** Prints progress. */
  log: soaking ? (text: string) => console.log(text) : () => {},
};
