/**
 * The numbers of the messages that are errors (`Err`), for the state half, which may not import the front.
 * scripts/numbers.mjs generates them from src/protocol/commands.ts.
 */
export * from '../../build/numbers/errors';
