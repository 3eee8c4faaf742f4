/**
 * The notation for arguments in redis-commands.ts, and the tree that `COMMAND DOCS` makes of it.
 *
 * ```
 * key                    a value, whose type follows from its name
 * increment<double>      a value of another type
 * NX                     a word that is sent as it is: a token
 * CH#change              a token with another name
 * EX seconds             a token, and the value or group after it
 * condition(NX|XX)       a group, with its name: one of these
 * key_value(key value)   all of these
 * key...                 once or more
 * GET pattern+           once or more, each time with its token
 * [GET]                  may be left out
 * GET@6.2.0              Redis has it since this version
 * ip:port!2.8.12         Redis has deprecated it in this version
 * ```
 */

export interface Argument {
  readonly name: string;
  readonly type: string;
  readonly token: string | undefined;
  readonly since: string | undefined;
  readonly deprecatedSince: string | undefined;
  readonly isOptional: boolean;
  readonly repeats: boolean;
  readonly repeatsToken: boolean;
  /** The nested arguments, if this is a group. */
  readonly parts: readonly Argument[];
}

/** Infers an argument's type from its name. Names that match no pattern are strings. */
const types: Readonly<Record<string, RegExp>> = {
  key: /^(key|newkey|source|destination)$/,
  integer:
    /^((milli)?seconds|(in|de)crement|num.*|.*-(id|db)|index|start|end|offset|cursor|count|protover|timeout|bits)$/,
  'unix-time': /^unix-time/,
  pattern: /^pattern$/,
};

export function argumentsIn(usage: string): readonly Argument[] {
  const words = usage.match(/#?[a-z][\w:/-]*|[@!]\d+\.\d+\.\d+|<[\w-]+>|\.\.\.|\S/gi) ?? [];
  const found: Argument[] = [];
  while (words.length > 0) found.push(takeArgument(words));
  return found;
}

function take(words: string[], pattern: RegExp): string | undefined {
  return pattern.test(words[0] ?? '') ? words.shift() : undefined;
}

function takeArgument(words: string[]): Argument {
  const isOptional = take(words, /^\[/) !== undefined;
  const token = take(words, /^[A-Z=~*$]/);
  const value = take(words, /^[a-z]/);
  const name = value ?? take(words, /^#/)?.slice(1) ?? token?.toLowerCase();
  const type = take(words, /^</)?.slice(1, -1) ?? typeOf(value);
  const shape = take(words, /^\(/) ? takeGroup(words) : { type, parts: [] };
  const since = take(words, /^@/)?.slice(1);
  const deprecatedSince = take(words, /^!/)?.slice(1);
  const repeatsToken = take(words, /^\+/) !== undefined;
  const repeats = repeatsToken || take(words, /^\./) !== undefined;
  if (name === undefined || (isOptional && !take(words, /^]/)))
    throw new Error(`a usage is not understood before "${words.join(' ')}"`);
  return { name, token, since, deprecatedSince, isOptional, repeats, repeatsToken, ...shape };
}

function takeGroup(words: string[]): Pick<Argument, 'type' | 'parts'> {
  const parts = [takeArgument(words)];
  const type = words[0] === '|' ? 'oneof' : 'block';
  while (!take(words, /^\)/)) {
    take(words, /^\|/);
    parts.push(takeArgument(words));
  }
  return { type, parts };
}

function typeOf(value: string | undefined): string {
  if (value === undefined) return 'pure-token';
  return Object.keys(types).find((type) => types[type]!.test(value)) ?? 'string';
}

/** Formats an argument for HELP, such as `[NX|XX]` or `key ...`. */
export function argumentText({ name, type, token, isOptional, repeats, parts }: Argument): string {
  const value = parts.length > 0 ? parts.map(argumentText).join(type === 'oneof' ? '|' : ' ') : name;
  const text = [token, type !== 'pure-token' && value, repeats && '...'].filter(Boolean).join(' ');
  return isOptional ? `[${text}]` : text;
}
