/**
 * Notices the subscribers of a promise. Both `then` and `await` read its `constructor`, so a getter sees them at once.
 * A subclass would see `await` later, and would resume it later than that of a plain promise.
 */

export interface Observation {
  hasSubscriber: boolean;
}

const observations = new WeakMap<object, Observation>();

const observedPrototype: object = Object.create(Promise.prototype, {
  constructor: {
    get(this: object) {
      const observation = observations.get(this);
      if (observation) observation.hasSubscriber = true;
      return Promise;
    },
  },
});

/** Also marks the promise as handled, which does not count as a subscription. */
export function observed<T>(result: Promise<T>, observation: Observation): Promise<T> {
  const promise = Promise.resolve(result);
  promise.catch(() => {});
  observations.set(promise, observation);
  return Object.setPrototypeOf(promise, observedPrototype);
}
