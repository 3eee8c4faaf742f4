/**
 * The numbers of the messages that only RESP connections get (`RespMsg`), and the codes of the Redis commands that the
 * kernel runs (`RespCmd`). scripts/numbers.mjs generates them from the tables in src/shared/protocol.
 */
export * from '../../../build/numbers/resp';
