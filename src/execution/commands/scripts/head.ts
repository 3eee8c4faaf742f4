/** Parses the shebang line of a Redis 7 script: `#!lua`, optionally with `flags=`. */
import { Failure } from '../replies/reply.js';

export interface Shebang {
  /** The source after the shebang. It keeps the newline, so that line numbers are unchanged. */
  readonly code: string;
  /** Whether the shebang has the `no-writes` flag. Undefined if the script has no shebang. */
  readonly isReadOnly: boolean | undefined;
  readonly allowsOom: boolean;
}

/**
 * The accepted shebang flags. Only `no-writes` and `allow-oom` have an effect. `allow-key-locking` comes from Upstash.
 */
export const scriptFlags = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
  'allow-key-locking',
];

export function parseShebang(source: string): Shebang | Failure {
  if (!source.startsWith('#!')) return { code: source, isReadOnly: undefined, allowsOom: false };
  const end = source.indexOf('\n');
  if (end < 0) return new Failure('ERR Invalid script shebang');
  const [engine, ...options] = source.slice(0, end).split(' ').filter(Boolean);
  if (engine !== '#!lua') return new Failure(`ERR Unexpected engine in script shebang: ${engine}`);
  const unknownOption = options.find((option) => !option.startsWith('flags='));
  if (unknownOption !== undefined) return new Failure(`ERR Unknown lua shebang option: ${unknownOption}`);
  const givenFlags = options.flatMap((option) => option.slice('flags='.length).split(','));
  const unknownFlag = givenFlags.find((flag) => flag !== '' && !scriptFlags.includes(flag));
  if (unknownFlag !== undefined) return new Failure(`ERR Unexpected flag in script shebang: ${unknownFlag}`);
  return {
    code: source.slice(end),
    isReadOnly: givenFlags.includes('no-writes'),
    allowsOom: givenFlags.includes('allow-oom'),
  };
}
