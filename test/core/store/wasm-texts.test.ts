import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { defaultLimits } from '../../../src/core/store/store.js';
import {
  BLOB_MAGIC,
  BlobOffset,
  COMMAND_BYTES,
  insertLimits,
  MESSAGE_BYTES,
  textBlob,
} from '../../../src/core/store/text-blob.js';
import {
  Condition,
  DeadlineCondition,
  DeadlineEffect,
  Effect,
  Op,
  OpFlag,
  Outcome,
} from '../../../src/shared/base/format.js';
import { commands, messageNames, messages, usageError } from '../../../src/shared/protocol/commands.js';
import { helpLines } from '../../../src/shared/protocol/line-commands.js';
import { redisCommands } from '../../../src/shared/protocol/redis-commands.js';
import { FIRST_RESP_MESSAGE, respMessageNames } from '../../../src/shared/protocol/resp.js';

const blob = Buffer.from(textBlob(defaultLimits));

/** The text whose offset and length stand at `at`. */
function textAt(at: number): string {
  const offset = blob.readUInt32LE(at);
  return blob.toString('utf8', offset, offset + blob.readUInt32LE(at + 4));
}

/** Constants `PREFIX_NAME` of a file of the kernel's. */
function constantsOf(file: string, prefix: string): Map<string, number> {
  const source = readFileSync(new URL(`../../../${file}`, import.meta.url), 'utf8');
  const pattern = new RegExp(`^export const ${prefix}_(\\w+): u32 = (\\d+);$`, 'gm');
  return new Map([...source.matchAll(pattern)].map((match) => [match[1]!, Number(match[2])]));
}

/** The constants of a namespace that the build generates. */
function generated(module: string, namespace: string): [string, number][] {
  const source = readFileSync(new URL(`../../../build/numbers/${module}.ts`, import.meta.url), 'utf8');
  const body = new RegExp(`^export namespace ${namespace} \\{([^}]+)\\}`, 'm').exec(source)![1]!;
  return [...body.matchAll(/export const (\w+): u32 = (\d+);/g)].map((match) => [match[1]!, Number(match[2])]);
}

function constantCase(name: string): string {
  return name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase();
}

describe('the text blob', () => {
  test('has a header that locates its parts', () => {
    expect(blob.readUInt32LE(BlobOffset.magic)).toBe(BLOB_MAGIC);
    expect(blob.readUInt32LE(BlobOffset.commands)).toBe(commands.length);
    expect(blob.readUInt32LE(BlobOffset.messages)).toBe(messageNames.length);
    expect(blob.readUInt32LE(BlobOffset.bytes)).toBe(blob.length);
    expect(JSON.parse(textAt(BlobOffset.help))).toEqual(helpLines());
  });

  test.each(commands)('stores the arity and texts of the command $name, indexed by its code', (command) => {
    const at = BlobOffset.table + (command.code - 1) * COMMAND_BYTES;
    expect(blob.toString('latin1', at, at + 8).replace(/\0+$/, '')).toBe(command.name);
    expect([blob.readUInt32LE(at + 8), blob.readUInt32LE(at + 12)]).toEqual([command.code, command.class]);
    expect([blob.readUInt16LE(at + 16), blob.readUInt16LE(at + 18)]).toEqual([command.min, command.max]);
    expect(blob.readUInt32LE(at + 20)).toBe((command.inTransaction ? 1 : 0) | (command.takesSequence ? 2 : 0));
    expect(textAt(at + 24)).toBe(usageError(command));
    expect(JSON.parse(textAt(at + 32))).toEqual(helpLines(command));
  });

  test.each(
    messageNames.map((name, i) => ({ name, i })),
  )('stores the text of the message $name, indexed by its number', ({ name, i }) => {
    const text = textAt(BlobOffset.table + commands.length * COMMAND_BYTES + i * MESSAGE_BYTES);
    expect(text).toBe(insertLimits(messages[name], defaultLimits));
    expect(text).not.toMatch(/\{\w+\}|\n/);
  });

  test("the store's limits are substituted into the messages", () => {
    expect(insertLimits(messages.keyTooLong, { ...defaultLimits, maxKey: 77 })).toContain('the limit is 77');
    expect(() => insertLimits('more than {maxNothing}', defaultLimits)).toThrow(/maxNothing/);
  });
});

describe('constants of the kernel', () => {
  test('message numbers follow the order of the message table', () => {
    const expected = messageNames.map((name, i) => [constantCase(name), i]);
    expect(generated('line', 'Msg')).toEqual(expected);
    expect(expected).toEqual(expect.arrayContaining(generated('errors', 'Err')));
  });

  test('command codes match the command table', () => {
    expect(generated('line', 'Cmd')).toEqual(commands.map(({ name, code }) => [name, code]));
  });

  test('RESP message numbers and command codes match the RESP tables', () => {
    const numbers = respMessageNames.map((name, i) => [constantCase(name), FIRST_RESP_MESSAGE + i]);
    expect(generated('resp', 'RespMsg')).toEqual(numbers);
    const ofKernel = redisCommands.filter(({ code }) => code !== 0);
    const codes = ofKernel.map(({ name, code }) => [name.toUpperCase(), code]);
    expect(generated('resp', 'RespCmd')).toEqual(codes);
    expect(ofKernel.map(({ code }) => code).sort((a, b) => a - b)).toEqual(ofKernel.map((_, i) => i + 1));
  });

  test('operation codes and flags match the entry format', () => {
    const tables = { Op, OpFlag, Condition, DeadlineCondition, Effect, DeadlineEffect, Outcome };
    for (const [namespace, table] of Object.entries(tables)) {
      const expected = Object.entries(table).map(([name, code]) => [constantCase(name), code]);
      expect(generated('format', namespace), namespace).toEqual(expected);
    }
  });

  test('connection event numbers match StoreEvent', async () => {
    const { StoreEvent } = await import('../../../src/core/store/store.js');
    const ofEntries: number[] = [StoreEvent.applied, StoreEvent.gap, StoreEvent.round];
    const expected = Object.entries(StoreEvent)
      .filter(([, value]) => !ofEntries.includes(value))
      .map(([name, value]) => [name.replace(/[A-Z]/g, '_$&').toUpperCase(), value]);
    expect([...constantsOf('assembly/front/output.ts', 'EVENT')]).toEqual(expected);
  });
});
