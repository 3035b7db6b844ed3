/**
 * The async iterators of a consumer. Only one loop or run may be active: requesting an item marks
 * the previous one as handled, so a second loop would commit what the first is still handling.
 */
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { ReadBatch, ReadRecord } from '../records/read-record.ts';
import { invalidRequest } from '../validation.ts';
import type { Delivery, RecordSource } from './record-source.ts';

type AnyDelivery = Delivery<ReadRecord | ReadBatch>;

/** A `next` call that is waiting for an item. */
interface PendingNext {
  /** `return` was called while waiting. */
  isCancelled: boolean;
  settled: Promise<unknown>;
}

interface ItemSource<Item> {
  poll(): Delivery<Item> | undefined;
  next(): Promise<Delivery<Item> | undefined>;
}

export class ConsumerIterators {
  readonly #source: RecordSource;
  readonly #redeliver: (delivery: AnyDelivery) => void;
  /** The item that the loop body is handling. */
  #current: AnyDelivery | undefined;
  #owner: object | undefined;

  /** `redeliver` receives items that were taken from the source but will not be handled. */
  constructor(source: RecordSource, redeliver: (delivery: AnyDelivery) => void) {
    this.#source = source;
    this.#redeliver = redeliver;
  }

  get current(): AnyDelivery | undefined {
    return this.#current;
  }

  /** Takes exclusive use of the consumer until `release`. Returns an error if it is in use. */
  claim(owner: object): HighwaterError | undefined {
    this.#owner ??= owner;
    if (this.#owner === owner) return undefined;
    return invalidRequest(
      'another loop or run is already consuming from this consumer; for concurrency, use run(handler, { concurrency })',
    );
  }

  release(owner: object): void {
    if (this.#owner === owner) this.#owner = undefined;
  }

  records(): AsyncIterator<ReadRecord> {
    return this.#iterate({
      poll: () => this.#source.pollRecord(),
      next: () => this.#source.nextRecord(),
    });
  }

  batches(): AsyncIterator<ReadBatch> {
    return this.#iterate({ poll: () => undefined, next: () => this.#source.nextBatch() });
  }

  /** Marks the current item as handled. */
  finishCurrent(): void {
    const delivery = this.#current;
    this.#current = undefined;
    delivery?.owned.finish(delivery.tracker, delivery.offset);
  }

  /** Written by hand, so that a buffered item costs only one resolved promise. */
  #iterate<Item extends ReadRecord | ReadBatch>(items: ItemSource<Item>): AsyncIterator<Item> {
    let pending: PendingNext | undefined;
    const loop: AsyncIterator<Item> = {
      next: () => {
        const error = pending === undefined ? this.claim(loop) : concurrentNextError();
        if (error !== undefined) return Promise.reject(error);
        this.finishCurrent();
        const delivery = items.poll();
        if (delivery === undefined) {
          const request: PendingNext = { isCancelled: false, settled: Promise.resolve() };
          pending = request;
          const result = this.#awaitItem(loop, request, items).finally(() => {
            pending = undefined;
          });
          request.settled = result;
          return result;
        }
        this.#current = delivery;
        return Promise.resolve({ value: delivery.item, done: false });
      },
      return: async () => {
        if (pending !== undefined) await this.#cancel(pending);
        if (this.#owner === loop) this.#rewind();
        this.release(loop);
        return { value: undefined, done: true };
      },
    };
    return loop;
  }

  async #awaitItem<Item extends ReadRecord | ReadBatch>(
    loop: object,
    request: PendingNext,
    items: ItemSource<Item>,
  ): Promise<IteratorResult<Item>> {
    let delivery: Delivery<Item> | undefined;
    try {
      delivery = await items.next();
    } finally {
      // `for await` does not call `return` after the end or an error, so release here.
      if (delivery === undefined) this.release(loop);
    }
    if (delivery === undefined) return { value: undefined, done: true };
    if (request.isCancelled) {
      this.#redeliver(delivery);
      return { value: undefined, done: true };
    }
    this.#current = delivery;
    return { value: delivery.item, done: false };
  }

  /** Cancels a waiting `next`, so that it does not take an item that no one will handle. */
  async #cancel(pending: PendingNext): Promise<void> {
    pending.isCancelled = true;
    this.#source.interrupt();
    await pending.settled.catch(() => undefined);
    this.#source.clearInterrupt();
  }

  /** Returns the current item for redelivery after the loop exited while handling it. */
  #rewind(): void {
    const delivery = this.#current;
    this.#current = undefined;
    if (delivery !== undefined) this.#redeliver(delivery);
  }
}

function concurrentNextError(): HighwaterError {
  return invalidRequest(
    'next() was called before the previous call resolved; await each item before requesting another',
  );
}
