/**
 * Kafka's producers continue their sequence after any idle time, even if the partition has forgotten
 * them. Accepting any sequence from an unknown producer has a risk: if its first batch is rejected, the
 * second, already in flight, would be appended ahead of it. So only the lowest sequence that this broker
 * has recently seen from the producer may resume.
 */

import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { ProducerVerdict } from '../../replication/core/inputs.ts';
import type { Partition } from '../../replication/partition.ts';

/** Longer than clients retry a batch by default, and far shorter than a producer takes to expire. */
const memoryMs = 600_000;
const maxEntries = 20_000;

export class ResumingProducers {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #lowest = new Map<string, { readonly sequence: number; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call this for every batch before anything can reject it. Returns whether it may resume. */
  observe(replica: Partition, batch: Buffer): boolean {
    const header = readBatchHeader(batch, 0);
    if (header.kind !== 'batch' || header.producerId < 0) return false;
    const { producerId, producerEpoch, baseSequence: sequence } = header;
    if (sequence > 0 && isKnown(replica.log.checkSequence(header))) return false;

    const key = `${replica.topicId}/${replica.partition}/${producerId}/${producerEpoch}`;
    const nowMs = this.#clock.now();
    const lowest = this.#lowest.get(key);
    if (lowest !== undefined && lowest.untilMs > nowMs && lowest.sequence < sequence) return false;
    this.#lowest.delete(key);
    this.#lowest.set(key, { sequence, untilMs: nowMs + memoryMs });
    if (this.#lowest.size > maxEntries) {
      const [oldest = key] = this.#lowest.keys();
      this.#lowest.delete(oldest);
    }
    return sequence > 0;
  }
}

function isKnown(verdict: ProducerVerdict | undefined): boolean {
  return (
    verdict !== undefined && !(verdict.kind === 'rejected' && verdict.code === 'UNKNOWN_PRODUCER')
  );
}
