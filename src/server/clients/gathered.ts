/** A large request or queue (intake.ts), from its first byte to its reply. */

import type { Failure } from '../../commands/replies/reply.js';
import { WordBlocks } from '../../store/packed-words.js';

export class Gathered {
  words = new WordBlocks();
  refusal: Failure | undefined;
  /** Received, and not yet given back to the budget. */
  bytes = 0;
  /** The lengths of a request's longest word, and of its second. */
  longest = 0;
  secondBytes = 0;
  /** Bytes that are left of the current word, with its line end. */
  left = 0;
  isComplete = false;
}
