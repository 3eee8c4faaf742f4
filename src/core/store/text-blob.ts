/**
 * Encodes the texts that the kernel needs: names, arities and messages of src/shared/protocol/commands.ts, as one blob
 * in the layout that assembly/front/text.ts draws. Messages that name a limit contain its number.
 */
import { type Command, commands, messageNames, messages, usageError } from '../../shared/protocol/commands.js';
import { helpLines, redisLineCommands } from '../../shared/protocol/line-commands.js';
import { redisCommands } from '../../shared/protocol/redis-commands.js';
import { isExecutable, type RedisCommand } from '../../shared/protocol/redis-row.js';
import { respTexts } from '../../shared/protocol/resp.js';
import type { StoreLimits } from './store.js';

export const BLOB_MAGIC = 0x31545844;
/** Offsets in the blob's header, as drawn in assembly/front/text.ts. */
export const BlobOffset = {
  magic: 0,
  commands: 4,
  messages: 8,
  help: 12,
  helpLength: 16,
  bytes: 20,
  resp: 24,
  respTexts: 28,
  table: 32,
} as const;
export const COMMAND_BYTES = 40;
export const MESSAGE_BYTES = 8;
const NAME_BYTES = 8;
/** Sizes of the table of RESP commands, as drawn in assembly/front/redis/names.ts. */
const REDIS_HEADER = 8;
const REDIS_BYTES = 48;
const REDIS_NAME_BYTES = 24;

/** Collects the texts that follow the tables. */
class Texts {
  readonly parts: Uint8Array[] = [];
  private end: number;

  constructor(start: number) {
    this.end = start;
  }

  /** Appends a text and returns its offset and length in bytes. */
  add(text: string): readonly [offset: number, length: number] {
    const bytes = new TextEncoder().encode(text);
    const offset = this.end;
    this.parts.push(bytes);
    this.end += bytes.length;
    return [offset, bytes.length];
  }

  get bytes(): number {
    return this.end;
  }
}

/** Replaces the names of limits in a message by their numbers. Throws when a limit does not exist. */
export function insertLimits(text: string, limits: StoreLimits): string {
  return text.replace(/\{(\w+)\}/g, (_, name: string) => {
    const value = (limits as unknown as Readonly<Record<string, number>>)[name];
    if (value === undefined) throw new Error(`text blob: a message names the limit ${name}, which does not exist`);
    return String(value);
  });
}

/** The reply to HELP, or to HELP for one command: a list of lines. */
function helpReply(command?: Command): string {
  return JSON.stringify(helpLines(command));
}

/** Caches the last blob built, because a simulation starts thousands of kernels with the same limits. */
let cachedBlob: { readonly limits: string; readonly blob: Uint8Array } | undefined;

/** The blob for a kernel with these limits. The caller must not change it. */
export function textBlob(limits: StoreLimits): Uint8Array {
  const key = JSON.stringify(limits);
  if (cachedBlob?.limits !== key) cachedBlob = { limits: key, blob: buildBlob(limits) };
  return cachedBlob.blob;
}

function buildBlob(limits: StoreLimits): Uint8Array {
  const messagesAt = BlobOffset.table + commands.length * COMMAND_BYTES;
  const respAt = messagesAt + messageNames.length * MESSAGE_BYTES;
  const respAll = respTexts();
  const redisAt = respAt + respAll.length * MESSAGE_BYTES;
  const end = redisAt + REDIS_HEADER + redisCommands.length * REDIS_BYTES;
  const texts = new Texts(end);
  const head = new DataView(new ArrayBuffer(end));
  const [help, helpLength] = texts.add(helpReply());
  const sortedCommands = [...commands].sort((a, b) => a.code - b.code);
  sortedCommands.forEach((command, i) => {
    putCommand(head, BlobOffset.table + i * COMMAND_BYTES, command, texts);
  });
  messageNames.forEach((name, i) => {
    putText(head, messagesAt + i * MESSAGE_BYTES, texts.add(insertLimits(messages[name], limits)));
  });
  respAll.forEach((text, i) => {
    putText(head, respAt + i * MESSAGE_BYTES, texts.add(insertLimits(text, limits)));
  });
  head.setUint32(redisAt, redisCommands.length, true);
  redisCommands.forEach((command, i) => {
    putRedisCommand(head, redisAt + REDIS_HEADER + i * REDIS_BYTES, command, texts);
  });
  head.setUint32(BlobOffset.magic, BLOB_MAGIC, true);
  head.setUint32(BlobOffset.commands, commands.length, true);
  head.setUint32(BlobOffset.messages, messageNames.length, true);
  head.setUint32(BlobOffset.help, help, true);
  head.setUint32(BlobOffset.helpLength, helpLength, true);
  head.setUint32(BlobOffset.bytes, texts.bytes, true);
  head.setUint32(BlobOffset.resp, respAt, true);
  head.setUint32(BlobOffset.respTexts, respAll.length, true);
  return new Uint8Array(Buffer.concat([new Uint8Array(head.buffer), ...texts.parts]));
}

function putText(head: DataView, at: number, [offset, length]: readonly [number, number]): void {
  head.setUint32(at, offset, true);
  head.setUint32(at + 4, length, true);
}

function putCommand(head: DataView, at: number, command: Command, texts: Texts): void {
  if (!/^[A-Z]{1,8}$/.test(command.name)) throw new Error(`text blob: ${command.name} is not 1 to 8 letters`);
  for (let i = 0; i < NAME_BYTES; i++) head.setUint8(at + i, command.name.charCodeAt(i) || 0);
  head.setUint32(at + 8, command.code, true);
  head.setUint32(at + 12, command.class, true);
  head.setUint16(at + 16, command.min, true);
  head.setUint16(at + 18, command.max, true);
  head.setUint32(at + 20, (command.inTransaction ? 1 : 0) | (command.takesSequence ? 2 : 0), true);
  putText(head, at + 24, texts.add(usageError(command)));
  putText(head, at + 32, texts.add(helpReply(command)));
}

/** The kind of run that the command can join. Must match assembly/front/redis/command.ts. */
function runOf(command: RedisCommand): number {
  return isExecutable(command) ? 1 : command.needs === 'publish' ? 2 : 0;
}

function putRedisCommand(head: DataView, at: number, command: RedisCommand, texts: Texts): void {
  const { name, arity, code, subcommands } = command;
  if (!/^([a-z_]{1,24}|[a-z]{7}-[a-z]{1,16})$/.test(name)) throw new Error(`text blob: ${name} is not 1 to 24 letters`);
  for (let i = 0; i < REDIS_NAME_BYTES; i++) head.setUint8(at + i, name.charCodeAt(i) || 0);
  head.setInt16(at + 24, arity, true);
  head.setUint8(at + 26, command.flags.includes('no_multi') ? 1 : 0);
  head.setUint8(at + 28, code);
  head.setUint8(at + 29, command.flags.includes('write') ? 1 : 0);
  head.setUint8(at + 30, runOf(command));
  head.setUint8(at + 31, subcommands.length > 0 ? 1 : 0);
  const lineCommand = redisLineCommands.get(name);
  if (!lineCommand) return;
  putText(head, at + 32, texts.add(usageError(lineCommand)));
  putText(head, at + 40, texts.add(helpReply(lineCommand)));
}
