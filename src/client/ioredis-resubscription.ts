/**
 * Lets an ioredis connection that resends no commands still resend its own resubscription. Otherwise a connection that
 * breaks again stays unsubscribed, and in version 5 the rejection, which nobody handles, ends the process.
 *
 * ioredis shows a retry strategy only the options of its connection. So this module learns the connection's state from
 * the reads of those options, which are the same in versions 5 and 6:
 *
 *     monitor                          the connection has become ready; the next two follow at once, if at all
 *     autoResubscribe                  it subscribes again
 *     autoResendUnfulfilledCommands    the previous connection has left commands unanswered
 *     commandTimeout                   a command is sent, or has to wait
 *     enableOfflineQueue               a command has to wait for the next connection
 *
 * Invariant: no command of the application is sent twice.
 */

class Resubscription {
  /** Whether the connection that was ready last has sent nothing but its resubscription. */
  #isAlone = false;
  #state: 'connecting' | 'resubscribing' | 'ready' = 'connecting';
  #hasWaitingCommands = false;

  constructor(options: Record<string, unknown>) {
    // Without the ready check, a listener of `ready` runs before the microtask below, and could send unnoticed.
    if (!options.autoResubscribe || options.monitor || !options.enableReadyCheck) return;
    /** `duplicate()` reads the enumerable options. The other two have their default values. */
    const onRead = (name: string, enumerable: boolean, read: (value: unknown) => unknown): void => {
      let value = options[name];
      Object.defineProperty(options, name, {
        enumerable,
        get: () => read(value) ?? value,
        set: (next) => (value = next),
      });
    };
    let resends = false;
    onRead('monitor', false, () => {
      if (this.#state !== 'connecting') return;
      this.#state = 'resubscribing';
      resends = this.#isAlone;
      this.#isAlone &&= !this.#hasWaitingCommands;
      void Promise.resolve().then(() => {
        if (this.#state === 'resubscribing') this.#state = 'ready';
        this.#hasWaitingCommands = resends = false;
      });
    });
    onRead('autoResubscribe', false, () => {
      this.#isAlone = !this.#hasWaitingCommands;
    });
    onRead('autoResendUnfulfilledCommands', true, (value) => value || resends);
    onRead('commandTimeout', true, () => {
      if (this.#state === 'ready') this.#isAlone = false;
    });
    onRead('enableOfflineQueue', true, () => {
      if (this.#state !== 'resubscribing') this.#hasWaitingCommands = true;
    });
  }

  onClosed(): boolean {
    this.#state = 'connecting';
    return this.#isAlone;
  }
}

const resubscriptions = new WeakMap<object, Resubscription>();

/** To be called when the connection with these options has closed. Returns whether it resends what is unanswered. */
export function resendsAfterClose(options: object): boolean {
  if (!resubscriptions.has(options))
    resubscriptions.set(options, new Resubscription(options as Record<string, unknown>));
  return resubscriptions.get(options)!.onClosed();
}
