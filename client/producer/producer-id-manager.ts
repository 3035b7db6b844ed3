/** Obtains the producer ID for idempotent writes, when the first batch needs it. */
import { produceService } from '../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClientContext } from '../context/client-context.ts';
import type { ProducerIdentity } from './core/producer-sequence.ts';
import type { PartitionProducer } from './partition-producer.ts';

/** Supplies the identity that a producer's partitions write with. */
export type ProducerIdSource = Pick<ProducerIdManager, 'provide' | 'retire' | 'waitedMs' | 'close'>;

export class ProducerIdManager {
  readonly #context: ClientContext;
  readonly #stop = new AbortController();
  readonly #waiting = new Set<PartitionProducer>();
  /** Partitions that already got an ID. One that asks again has exhausted its epochs. */
  readonly #alreadyAssigned = new WeakSet<PartitionProducer>();
  #identity: ProducerIdentity | undefined;
  /** Start of the InitProducer request in flight, if any. */
  #requestedMs: number | undefined;

  constructor(context: ClientContext) {
    this.#context = context;
  }

  /** Gives the partition a producer ID, now or once one is available. */
  provide(partition: PartitionProducer): void {
    if (this.#identity !== undefined && !this.#alreadyAssigned.has(partition)) {
      this.#assign(partition, this.#identity);
      return;
    }
    this.#waiting.add(partition);
    if (this.#requestedMs === undefined) void this.#requestId();
  }

  /**
   * Stops handing out the current ID after a partition has disappeared. Quorum recovery may bring
   * its log back, and new batches with the same ID and sequence 0 would be dropped as duplicates.
   */
  retire(): void {
    this.#identity = undefined;
  }

  /** How long the current InitProducer request has been in flight, or 0. */
  get waitedMs(): number {
    return this.#requestedMs === undefined
      ? 0
      : this.#context.runtime.clock.now() - this.#requestedMs;
  }

  close(): void {
    this.#stop.abort();
    this.#waiting.clear();
  }

  async #requestId(): Promise<void> {
    this.#requestedMs = this.#context.runtime.clock.now();
    let identity: ProducerIdentity | undefined;
    let fatalError: HighwaterError | undefined;
    try {
      const { producerId, producerEpoch } = await this.#context.calls.call(
        produceService.initProducer,
        {},
        { signal: this.#stop.signal },
      );
      identity = { producerId, producerEpoch };
      this.#identity = identity;
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (!error.retriable) fatalError = producerIdError(error);
    }
    this.#requestedMs = undefined;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const partition of waiting) {
      if (identity !== undefined) this.#assign(partition, identity);
      // The next record tries again, because a new role or token may not have reached this broker
      // yet.
      else if (fatalError !== undefined) partition.failAll(fatalError);
      // The error is retriable, so keep trying until the batches expire.
      else if (!partition.queue.isEmpty) this.provide(partition);
    }
  }

  #assign(partition: PartitionProducer, identity: ProducerIdentity): void {
    this.#alreadyAssigned.add(partition);
    partition.queue.sequence.begin(identity);
    partition.wake();
  }
}

function producerIdError(error: HighwaterError): HighwaterError {
  return new HighwaterError(error.code, `could not get a producer ID: ${error.message}`, {
    cause: error,
    outcome: 'not-written',
    details: { ...error.details, hint: 'set idempotent: false to send without a producer ID' },
  });
}
