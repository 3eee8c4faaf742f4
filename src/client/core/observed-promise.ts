export interface Observation {
  hasSubscriber: boolean;
}

/** A promise that notices subscribers. That includes `await`, which calls the `then` of a subclass. */
export class ObservedPromise<T> extends Promise<T> {
  static override readonly [Symbol.species] = Promise;
  #observation: Observation | undefined;

  /** The promise is marked as handled, which does not count as a subscription. */
  static of<T>(observation: Observation, result: Promise<T>): Promise<T> {
    const promise = new ObservedPromise<T>((resolve, reject) => result.then(resolve, reject));
    promise.catch(() => {});
    promise.#observation = observation;
    return promise;
  }

  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    if (this.#observation) this.#observation.hasSubscriber = true;
    return super.then(onValue, onError);
  }
}
