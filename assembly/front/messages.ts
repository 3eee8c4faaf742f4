/**
 * The numbers of messages (`Msg`) and the codes of the line protocol's commands (`Cmd`), which scripts/numbers.mjs
 * generates from src/shared/protocol/commands.ts. The text blob provides the texts (text.ts).
 */
export * from '../../build/numbers/line';
