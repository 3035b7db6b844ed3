/** The producer id of one producer: asked for before the first write that needs it. */
import { produceService } from '../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from '../client-context.ts';
import type { ProducerIdentity } from './core/producer-sequence.ts';
import type { PartitionProducer } from './partition-producer.ts';

export class ProducerIdentities {
  readonly #parts: ClientContext;
  readonly #stop = new AbortController();
  readonly #waiting = new Set<PartitionProducer>();
  /** Partitions whose epochs of the present id are used up must not get it again. */
  readonly #usedUp = new WeakSet<PartitionProducer>();
  #identity: ProducerIdentity | undefined;
  /** When the question was asked that is under way. */
  #askedMs: number | undefined;

  constructor(parts: ClientContext) {
    this.#parts = parts;
  }

  /** Gives the partition an id, at once or when there is one. */
  provide(partition: PartitionProducer): void {
    if (this.#identity !== undefined && !this.#usedUp.has(partition)) {
      this.#give(partition, this.#identity);
      return;
    }
    this.#waiting.add(partition);
    if (this.#askedMs === undefined) void this.#ask();
  }

  /**
   * A partition is gone, and its sequence with it. A recovered quorum may bring back its log: under the same id,
   * and from 0 again, new batches would be taken for retries. So those that begin from here on get another id.
   */
  retire(): void {
    this.#identity = undefined;
  }

  /** For how long the cluster has been asked without giving an id; 0 while it is not asked. */
  get waitedMs(): number {
    return this.#askedMs === undefined ? 0 : this.#parts.runtime.clock.now() - this.#askedMs;
  }

  close(): void {
    this.#stop.abort();
    this.#waiting.clear();
  }

  async #ask(): Promise<void> {
    this.#askedMs = this.#parts.runtime.clock.now();
    let given: ProducerIdentity | undefined;
    let refusal: HighwaterError | undefined;
    try {
      const { producerId, producerEpoch } = await this.#parts.calls.call(
        produceService.initProducer,
        {},
        { signal: this.#stop.signal },
      );
      given = { producerId, producerEpoch };
      this.#identity = given;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (!error.retriable) refusal = refusalOf(error);
    }
    this.#askedMs = undefined;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const partition of waiting) {
      if (given !== undefined) this.#give(partition, given);
      // The next record asks again: a role, or a token, may reach this broker a moment after the others.
      else if (refusal !== undefined) partition.failAll(refusal);
      // Time alone ran out: what waits asks again, until its own deadline.
      else if (!partition.queue.isEmpty) this.provide(partition);
    }
  }

  #give(partition: PartitionProducer, identity: ProducerIdentity): void {
    this.#usedUp.add(partition);
    partition.queue.sequence.begin(identity);
    partition.wake();
  }
}

function refusalOf(error: HighwaterError): HighwaterError {
  return new HighwaterError(error.code, `the cluster gives out no producer id: ${error.message}`, {
    cause: error,
    outcome: 'not-written',
    facts: { ...error.facts, hint: 'idempotent: false sends without one' },
  });
}
