/**
 * The codes and flags of operations (`Op`, `OpFlag`) and the codes in a STEP (`Condition`, `DeadlineCondition`,
 * `Effect`, `DeadlineEffect`, `Outcome`); types and pages (`ValueType`, `PageFormat`). scripts/numbers.mjs generates
 * them from src/shared/base/format.ts, which explains them, and the data versions from
 * src/shared/protocol/data-versions.ts.
 */
export * from '../build/numbers/format';
