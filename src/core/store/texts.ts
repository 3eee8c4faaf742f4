/** The texts of the line protocol's errors. A string holds bytes, one Latin-1 character each. */
import { quote } from '../../shared/base/quote.js';
import { type MessageName, messageNames, messages } from '../../shared/protocol/commands.js';
import type { StoreLimits } from './store.js';

/** Maximum bytes of a client's argument that a message quotes. */
const MESSAGE_ARG_BYTES = 64;

function shortQuote(arg: string): string {
  if (arg.length <= MESSAGE_ARG_BYTES) return quote(arg);
  return `${quote(arg.slice(0, MESSAGE_ARG_BYTES)).slice(0, -1)}..."`;
}

/** The reply messages, with limit placeholders such as `{maxKey}` replaced by their values. */
export class Texts {
  readonly fixed: Readonly<Record<MessageName, string>>;

  constructor(limits: StoreLimits) {
    const numbers: Readonly<Record<string, number>> = { ...limits };
    const entries = messageNames.map((name) => [
      name,
      messages[name].replace(/\{(\w+)\}/g, (_, limit: string) => String(numbers[limit])),
    ]);
    this.fixed = Object.fromEntries(entries) as Record<MessageName, string>;
  }

  arg(name: MessageName, arg: string): string {
    return this.fixed[name].replace('\x01', () => shortQuote(arg));
  }

  number(name: MessageName, value: number): string {
    return this.fixed[name].replace('\x02', String(value));
  }
}
