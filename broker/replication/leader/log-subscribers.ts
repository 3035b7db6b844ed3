import type { ReplicaState } from '../core/state.ts';

/** A follower's stream of one partition, as the leader replica sees it. */
export interface LogSubscriber {
  readonly inFlightBytes: number;
  /** Called after an append, and when the high watermark or the log start offset advances. */
  notify(): void;
}

/** The streams to the followers of one replica. */
export class LogSubscribers {
  readonly #state: ReplicaState;
  #all: readonly LogSubscriber[] = [];

  constructor(state: ReplicaState) {
    this.#state = state;
  }

  /** Bytes sent to followers that they have not yet reported as received. */
  get inFlightBytes(): number {
    return this.#all.reduce((sum, subscriber) => sum + subscriber.inFlightBytes, 0);
  }

  add(subscriber: LogSubscriber): void {
    this.#all = this.#all.concat(subscriber);
  }

  remove(subscriber: LogSubscriber): void {
    this.#all = this.#all.filter((other) => other !== subscriber);
  }

  notify(): void {
    if (this.#state.role.kind === 'leader') for (const subscriber of this.#all) subscriber.notify();
  }
}
