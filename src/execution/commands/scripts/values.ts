/** Converts replies to Lua values and back. */

import { ScriptEnd } from '../../budget/budget.js';
import type { Machine } from '../../lua/machine.js';
import { LuaTable, toInteger, type Value } from '../../lua/values.js';
import { showDouble } from '../numbers/scores.js';
import { replyExcess, replyFits } from '../replies/limit.js';
import {
  Elements,
  Failure,
  Fields,
  NestedFields,
  ok,
  Pairs,
  Ready,
  type Reply,
  Resp3Scalar,
  readyValue,
  ScriptFailure,
  Status,
  sizeOf,
  VerbatimText,
} from '../replies/reply.js';

const nestingTooDeepError = new Failure('ERR reached lua stack limit');

/** Converts a reply to a Lua value. `resp` is the RESP version that the script chose with redis.setresp. */
export function toValue(result: Reply, resp = 2): Value {
  if (result === null) return resp === 3 ? undefined : false;
  if (typeof result === 'bigint') return Number(result);
  if (typeof result !== 'object') return result;
  const inner = (one: Reply) => toValue(one, resp);
  if (Array.isArray(result)) return LuaTable.of(result.map(inner));
  if (result instanceof Status) return LuaTable.from({ ok: result.text });
  if (result instanceof Failure) return LuaTable.from({ err: result.text });
  if (result instanceof Resp3Scalar)
    return resp === 3 && result.mark === ','
      ? LuaTable.from({ double: Number(result.text.replace('inf', 'Infinity')) })
      : inner(result.plain);
  if (result instanceof Pairs) return inner(resp === 3 ? result.entries : flat(result.entries));
  if (result instanceof NestedFields && resp === 2) return inner(result.entries);
  if (result instanceof Ready) return inner(readyValue(result));
  if (result instanceof VerbatimText)
    return resp === 3
      ? LuaTable.from({ verbatim_string: LuaTable.from({ string: result.text, format: result.format }) })
      : result.text;
  if (result instanceof Fields)
    return resp === 3
      ? typedValue(
          'map',
          result.entries.map((entry) => entry.map(inner)),
        )
      : inner(flat(result.entries));
  const { values } = result as Elements;
  if (resp === 2) return inner(values);
  return typedValue(
    'set',
    values.map((one) => [inner(one), true]),
  );
}

/** Flattens pairs, several times faster than `Array.prototype.flat`. */
function flat(pairs: readonly (readonly Reply[])[]): Reply[] {
  const flatReplies: Reply[] = [];
  for (const pair of pairs) flatReplies.push(pair[0]!, pair[1]!);
  return flatReplies;
}

function typedValue(type: 'map' | 'set', entries: readonly (readonly Value[])[]): LuaTable {
  const table = new LuaTable();
  for (const [key, value] of entries) table.set(key, value);
  return LuaTable.from({ [type]: table });
}

const textFields = ['ok', 'err', 'big_number'];
const lengthOf = (value: Value): number => (typeof value === 'string' ? value.length : 0);

/** The length of a string, or of the strings in a table that represents a typed reply. */
function bytesOf(value: Value): number {
  if (!(value instanceof LuaTable)) return lengthOf(value);
  const verbatim = value.get('verbatim_string');
  const inner = verbatim instanceof LuaTable ? lengthOf(verbatim.get('string')) : 0;
  return textFields.reduce((sum, name) => sum + lengthOf(value.get(name)), inner);
}

/** Converts a script's result to a reply. Checks the size as it goes, as a table may be cyclic or repeat a string. */
export function toReply(result: Value, resp: number, machine: Machine): Reply {
  let minBytes = 0;
  const reply = replyOf(result, resp, 0, (value) => {
    const bytes = bytesOf(value);
    machine.step((value instanceof LuaTable ? 30 : 10) + (bytes >> 2));
    minBytes += 4 + bytes;
    checkSize(minBytes);
  });
  checkSize(sizeOf(reply));
  return reply;
}

function checkSize(bytes: number): void {
  if (!replyFits(bytes)) throw new ScriptEnd(replyExcess('nothing was done'));
}

function replyOf(value: Value, resp: number, depth: number, chargeValue: (value: Value) => void): Reply {
  chargeValue(depth > 100 ? nestingTooDeepError.text : value);
  if (depth > 100) return nestingTooDeepError;
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return Number.isSafeInteger(value) ? value : toInteger(value);
  if (typeof value === 'boolean' && resp === 3) return new Resp3Scalar('#', value ? 't' : 'f', value ? 1 : 0);
  if (value === true) return 1;
  if (!(value instanceof LuaTable)) return null;
  const [status, failure] = [value.get('ok'), value.get('err')];
  if (typeof failure === 'string') return new ScriptFailure(failure);
  if (typeof status === 'string') return status === 'OK' ? ok : new Status(status);
  const inner = (one: Value) => replyOf(one, resp, depth + 1, chargeValue);
  const elements: Reply[] = [];
  for (let i = 1; value.get(i) !== undefined; i++) elements.push(inner(value.get(i)));
  return typedReply(value, inner) ?? elements;
}

/** Converts a table whose field names a RESP3 type, such as `{double = 1}`. */
function typedReply(table: LuaTable, inner: (value: Value) => Reply): Reply | undefined {
  const [double, map, set] = [table.get('double'), table.get('map'), table.get('set')];
  const [bigNumber, verbatim] = [table.get('big_number'), table.get('verbatim_string')];
  if (typeof double === 'number') {
    const text = showDouble(double);
    return new Resp3Scalar(',', text, text);
  }
  if (map instanceof LuaTable) return new Fields(map.keys().map((key) => [inner(key), inner(map.get(key))]));
  if (set instanceof LuaTable) return new Elements(set.keys().map(inner));
  if (typeof bigNumber === 'string') {
    const text = bigNumber.replace(/[\r\n]/g, ' ');
    return new Resp3Scalar('(', text, text);
  }
  if (!(verbatim instanceof LuaTable)) return undefined;
  const [format, text] = [verbatim.get('format'), verbatim.get('string')];
  if (typeof format !== 'string' || typeof text !== 'string') return undefined;
  return new VerbatimText(text, format.slice(0, 3).padEnd(3));
}
