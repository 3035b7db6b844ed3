/**
 * Runs the handlers of one transaction concurrently, and those with the same key in order. Unlike
 * `HandlerLanes` it queues very little, because the commit must wait for everything that was queued.
 */
export class KeyedTasks {
  readonly #concurrency: number;
  /** The last task of each key that has any, and how many it has. */
  readonly #chains = new Map<string | symbol, { tail: Promise<void>; length: number }>();
  #wake: (() => void) | undefined;

  constructor(concurrency: number) {
    this.#concurrency = concurrency;
  }

  /** Queues a task that never rejects, and resolves once there is room for another. */
  async add(key: Buffer | null, task: () => Promise<void>): Promise<void> {
    if (this.#concurrency === 1) return task();
    const id = key?.toString('latin1') ?? Symbol();
    const chain = this.#chains.get(id) ?? { tail: Promise.resolve(), length: 0 };
    this.#chains.set(id, chain);
    chain.length++;
    chain.tail = chain.tail.then(task).then(() => {
      if (--chain.length === 0) this.#chains.delete(id);
      this.#wake?.();
    });
    while (this.#chains.size >= this.#concurrency || chain.length >= maxTasksPerKey)
      await new Promise<void>((resolve) => (this.#wake = resolve));
  }

  async finished(): Promise<void> {
    await Promise.all(Array.from(this.#chains.values(), ({ tail }) => tail));
  }
}

const maxTasksPerKey = 4;
