/** Puts records into the open batch of their partition, or begins the next one with them. */
import { invalidRequest } from '../connection/checked-input.ts';
import type { BatchMemory } from './batch-memory.ts';
import { type Asked, isAhead, isShared, type OwnPlan, planOf } from './batch-plan.ts';
import type { PartitionProducer, WaitedBatch } from './partition-producer.ts';
import { faultOf, type ProducerRecord, tooLargeError } from './record.ts';
import type { TopicPartitions } from './topic-partitions.ts';
import type { TurnShare } from './turn-share.ts';
import type { Placed } from './waiting-line.ts';

export interface OpenBatchesOptions {
  /** A batch at this size takes no more records. */
  readonly batchBytesTarget: number;
  readonly memory: BatchMemory;
  readonly deliveryTimeoutMs: number;
  readonly begun: (batch: WaitedBatch) => void;
}

/** Records of one call, and from which on they are to be placed. */
export interface Rest {
  readonly records: readonly ProducerRecord[];
  readonly from: number;
  /** The time of each that names none. */
  readonly wallMs: number;
}

export class OpenBatches {
  readonly #options: OpenBatchesOptions;
  readonly #topics: TopicPartitions;

  constructor(options: OpenBatchesOptions, topics: TopicPartitions) {
    this.#options = options;
    this.#topics = topics;
  }

  /** Puts one record into a batch. Throws RECORD_TOO_LARGE for one that no batch can hold. */
  append(
    partition: PartitionProducer,
    record: ProducerRecord,
    asked: Asked,
    wallMs: number,
  ): Placed {
    const open = partition.openBatch;
    const { batchBytesTarget, deliveryTimeoutMs } = this.#options;
    const isExclusive = isAhead(record, wallMs);
    const takes =
      open !== undefined &&
      !isExclusive &&
      open.byteLength < batchBytesTarget &&
      isShared(open.plan, asked, deliveryTimeoutMs);
    if (takes && fits(open, record, wallMs)) {
      partition.recount(open);
      return { batch: open, index: open.recordCount - 1, count: 1 };
    }
    if (open !== undefined) {
      partition.filled(open);
      this.#topics.batchClosed(partition);
    }
    const batch = this.#begin(partition, asked, { isExclusive, expectedOffset: undefined });
    if (!fits(batch, record, wallMs)) {
      partition.queue.dropEmpty(batch);
      throw tooLargeError(record, batch.plan.bytesMax);
    }
    this.#begun(partition, batch);
    return { batch, index: 0, count: 1 };
  }

  /**
   * Puts those of the next records behind a placed one that go into its batch too, as far as the turn's
   * share allows; returns how many. Most of what is sent together takes this way, where every step that
   * is taken for each record is felt.
   */
  extend(
    partition: PartitionProducer,
    placed: Placed,
    { records, from, wallMs }: Rest,
    share: TurnShare,
  ): number {
    const { batch } = placed;
    const { builder } = batch;
    if (from === records.length || builder === undefined || batch.plan.isExclusive) return 0;
    const { left } = share;
    const before = builder.byteLength;
    const bytesEnd = Math.min(this.#options.batchBytesTarget, before + left.bytes);
    const end = Math.min(records.length, from + left.count);
    let next = from;
    try {
      for (; next < end && builder.byteLength < bytesEnd; next++) {
        const record = records[next] as ProducerRecord;
        if (!this.#topics.certainlyTakes(partition, record)) break;
        if (faultOf(record) !== undefined || isAhead(record, wallMs)) break;
        const { timestamp, key, value, headers } = record;
        if (!builder.append(timestamp ?? wallMs, key, value, headers)) break;
      }
    } catch {
      // A record that throws when it is read does so again when it is the first, and its sender is told.
    }
    const count = next - from;
    if (count === 0) return 0;
    placed.count += count;
    partition.recount(batch);
    share.count(count, builder.byteLength - before);
    return count;
  }

  /** Puts records that all go to one partition into a batch of their own, all of them or none. */
  appendTogether(
    partition: PartitionProducer,
    records: readonly ProducerRecord[],
    plan: Asked & OwnPlan & { readonly wallMs: number },
  ): Placed {
    const { wallMs } = plan;
    const batch = this.#begin(partition, plan, plan);
    for (const record of records) {
      const isElsewhere =
        record.topic !== records[0]?.topic || record.partition !== records[0].partition;
      if (!isElsewhere && fits(batch, record, wallMs)) continue;
      partition.queue.dropEmpty(batch);
      throw isElsewhere
        ? invalidRequest('the records of an atomic batch go to one partition of one topic')
        : tooLargeError(record, batch.plan.bytesMax);
    }
    this.#begun(partition, batch);
    return { batch, index: 0, count: records.length };
  }

  #begin(partition: PartitionProducer, asked: Asked, own: OwnPlan): WaitedBatch {
    return partition.begin(planOf(partition, this.#options.memory, asked, own));
  }

  #begun(partition: PartitionProducer, batch: WaitedBatch): void {
    partition.recount(batch);
    this.#options.begun(batch);
    partition.wake();
  }
}

/** Appends a record; false if the batch has no room for it. */
function fits(
  { builder }: WaitedBatch,
  { timestamp, key, value, headers }: ProducerRecord,
  wallMs: number,
): boolean {
  return builder?.append(timestamp ?? wallMs, key, value, headers) ?? false;
}
