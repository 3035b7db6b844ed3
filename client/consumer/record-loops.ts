/**
 * Who takes a consumer's records: a loop or a run, one at a time. Asking for the next item says that the one
 * before is handled, so that of two at once one would have committed what the other still handles.
 */
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { ReadBatch, ReadRecord } from '../reader/read-record.ts';
import { invalidRequest } from '../validation.ts';
import type { Delivery, RecordSource } from './record-source.ts';

type AnyDelivery = Delivery<ReadRecord | ReadBatch>;

/** A question for the next item that has no answer yet. */
interface Asked {
  /** The loop was left meanwhile. */
  isLeft: boolean;
  settled: Promise<unknown>;
}

/** Where a loop takes its items from. */
interface Items<Item> {
  atOnce(): Delivery<Item> | undefined;
  next(): Promise<Delivery<Item> | undefined>;
}

export class RecordLoops {
  readonly #source: RecordSource;
  readonly #handBack: (delivery: AnyDelivery) => void;
  /** What a loop was given and has not come back from. */
  #underWay: AnyDelivery | undefined;
  #taker: object | undefined;

  /** `handBack` gets what no loop will handle: it is to be handed out again. */
  constructor(source: RecordSource, handBack: (delivery: AnyDelivery) => void) {
    this.#source = source;
    this.#handBack = handBack;
  }

  get underWay(): AnyDelivery | undefined {
    return this.#underWay;
  }

  /** The records are this one's until it lets go of them; or why not. */
  claim(taker: object): HighwaterError | undefined {
    this.#taker ??= taker;
    if (this.#taker === taker) return undefined;
    return invalidRequest(
      'another loop or run takes the records of this consumer: one at a time, or run(handler, { concurrency })',
    );
  }

  release(taker: object): void {
    if (this.#taker === taker) this.#taker = undefined;
  }

  records(): AsyncIterator<ReadRecord> {
    return this.#iterate({
      atOnce: () => this.#source.recordAtOnce(),
      next: () => this.#source.nextRecord(),
    });
  }

  batches(): AsyncIterator<ReadBatch> {
    return this.#iterate({ atOnce: () => undefined, next: () => this.#source.nextBatch() });
  }

  /** The loop is done with what it was given. */
  finishUnderWay(): void {
    const delivery = this.#underWay;
    this.#underWay = undefined;
    delivery?.owned.finish(delivery.tracker, delivery.offset);
  }

  /** One settled promise for an item that is at hand, and nothing else. */
  #iterate<Item extends ReadRecord | ReadBatch>(items: Items<Item>): AsyncIterator<Item> {
    let asked: Asked | undefined;
    const loop: AsyncIterator<Item> = {
      next: () => {
        const refusal = asked === undefined ? this.claim(loop) : askedTooSoon();
        if (refusal !== undefined) return Promise.reject(refusal);
        this.finishUnderWay();
        const delivery = items.atOnce();
        if (delivery === undefined) {
          const asking: Asked = { isLeft: false, settled: Promise.resolve() };
          asked = asking;
          const answer = this.#answer(loop, asking, items).finally(() => {
            asked = undefined;
          });
          asking.settled = answer;
          return answer;
        }
        this.#underWay = delivery;
        return Promise.resolve({ value: delivery.item, done: false });
      },
      return: async () => {
        if (asked !== undefined) await this.#unask(asked);
        if (this.#taker === loop) this.#rewind();
        this.release(loop);
        return { value: undefined, done: true };
      },
    };
    return loop;
  }

  async #answer<Item extends ReadRecord | ReadBatch>(
    loop: object,
    asking: Asked,
    items: Items<Item>,
  ): Promise<IteratorResult<Item>> {
    let delivery: Delivery<Item> | undefined;
    try {
      delivery = await items.next();
    } finally {
      // At its end, or with an error, nobody leaves a loop.
      if (delivery === undefined) this.release(loop);
    }
    if (delivery === undefined) return { value: undefined, done: true };
    if (asking.isLeft) {
      this.#handBack(delivery);
      return { value: undefined, done: true };
    }
    this.#underWay = delivery;
    return { value: delivery.item, done: false };
  }

  /** A loop that was left while it waited takes nothing more: it would be handled by nobody. */
  async #unask(asked: Asked): Promise<void> {
    asked.isLeft = true;
    this.#source.interrupt();
    await asked.settled.catch(() => undefined);
    this.#source.goOn();
  }

  /** The loop was left in the middle of a record: it is handed out again, here or elsewhere. */
  #rewind(): void {
    const delivery = this.#underWay;
    this.#underWay = undefined;
    if (delivery !== undefined) this.#handBack(delivery);
  }
}

function askedTooSoon(): HighwaterError {
  return invalidRequest('the next item is asked for when the one before has come and is handled');
}
