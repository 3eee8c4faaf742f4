/**
 * Error numbers (`Err`) for the state machine, which must not import the front.
 * scripts/numbers.mjs generates them from src/shared/protocol/commands.ts.
 */
export * from '../../build/numbers/errors';
