/**
 * The numbers of the messages that only RESP connections get (`MSG_…`), and the codes of the Redis commands that the
 * kernel runs (`DO_…`). scripts/numbers.mjs generates them from the tables in src/protocol.
 */
export * from '../../../build/numbers/resp';
