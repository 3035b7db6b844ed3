/**
 * Orders the slow changes to one log. Checkpoints, truncations, deletions and segment swaps are
 * *operations*, which run one at a time in call order. Appends and reads continue meanwhile.
 */
export class LogOperations {
  #last: Promise<unknown> = Promise.resolve();
  #count = 0;
  #status: 'open' | 'closed' | 'abandoned' = 'open';

  /** The number of operations so far, including those that have not started. */
  get count(): number {
    return this.#count;
  }

  get isClosed(): boolean {
    return this.#status !== 'open';
  }

  /** The log is being deleted or quarantined. Its key and folder may already belong to a new log. */
  get isAbandoned(): boolean {
    return this.#status === 'abandoned';
  }

  run<Result>(operation: () => Promise<Result>): Promise<Result> {
    this.#count++;
    const result = this.#last.then(operation);
    this.#last = result.catch(() => undefined);
    return result;
  }

  /** Operations that are already queued still run, and must check the status themselves. */
  stop(status: 'closed' | 'abandoned'): void {
    this.#status = status;
  }
}
