/**
 * A cache that fills the memory is healthy. So each node keeps surveying, a step each second, whether evicting could
 * bring the data below the level at which it warns. Until a survey has ended, it assumes so.
 */

import { nearShare } from '../../protocol/shortage.js';
import type { Executor } from '../executor.js';
import { Survey } from './survey.js';

export class Coverage {
  readonly #executor: Executor;
  #survey: Survey | undefined;
  /** The applied index at which the last survey began. */
  #surveyedAt = 0;
  #isTooSmall = false;

  constructor(executor: Executor) {
    this.#executor = executor;
  }

  get evictingHelps(): boolean {
    return this.#executor.caches.list.length > 0 && !this.#isTooSmall;
  }

  look(): void {
    const { caches, replica } = this.#executor;
    const { store } = replica;
    if (caches.list.length === 0 || store.loading || (!this.#survey && this.#surveyedAt === store.applied)) return;
    if (!this.#survey?.resume()) [this.#survey, this.#surveyedAt] = [new Survey(store, caches.ranges), store.applied];
    const { logicalBytes, limitBytes } = store.stats();
    const isEnough = limitBytes === 0 || this.#survey.finds(logicalBytes - nearShare * limitBytes);
    if (isEnough !== undefined) [this.#isTooSmall, this.#survey] = [!isEnough, undefined];
  }
}
