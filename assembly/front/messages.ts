/**
 * The numbers of messages (`MSG_…`) and the codes of the line protocol's commands (`CMD_…`), which scripts/numbers.mjs
 * generates from src/protocol/commands.ts. The text blob provides the texts (text.ts).
 */
export * from '../../build/numbers/line';
