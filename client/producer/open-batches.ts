/** Puts records into the open batch of their partition, or begins the next one with them. */
import { invalidRequest } from '../validation.ts';
import type { BatchMemory } from './batch-memory.ts';
import { type Asked, isAhead, isShared, type OwnPlan, planOf } from './batch-plan.ts';
import type { OpenBatch } from './open-batch.ts';
import type { PartitionProducer, WaitedBatch } from './partition-producer.ts';
import { faultOf, type ProducerRecord, tooLargeError } from './record.ts';
import type { TurnShare } from './turn-share.ts';
import type { Placed } from './waiting-line.ts';
import type { WrittenTopic } from './written-topic.ts';

export interface OpenBatchesOptions {
  /** A batch at this size takes no more records. */
  readonly batchBytesTarget: number;
  readonly memory: BatchMemory;
  readonly deliveryTimeoutMs: number;
  readonly begun: (batch: WaitedBatch, partition: PartitionProducer) => void;
  /** A record is refused by a limit of the metadata, which may be old: no broker is asked that would show it. */
  readonly suspect: () => void;
}

/** Records of one call, and from which on they are to be placed. */
export interface Rest {
  readonly records: readonly ProducerRecord[];
  readonly from: number;
  /** The time of each that names none. */
  readonly wallMs: number;
}

/** What a batch is begun with, and the time of those of its first records that name none. */
type FirstPlan = Asked & OwnPlan & { readonly wallMs: number };

export class OpenBatches {
  readonly #options: OpenBatchesOptions;

  constructor(options: OpenBatchesOptions) {
    this.#options = options;
  }

  /** Puts one record into a batch. Throws if it cannot go anywhere, and RECORD_TOO_LARGE if no batch can hold it. */
  append(topic: WrittenTopic, record: ProducerRecord, asked: Asked, wallMs: number): Placed {
    const number = topic.choose(record, asked.acks);
    const open = topic.open[number];
    const { batchBytesTarget, deliveryTimeoutMs } = this.#options;
    const isExclusive = isAhead(record, wallMs);
    const takes =
      open !== undefined &&
      !isExclusive &&
      open.byteLength < batchBytesTarget &&
      isShared(open, asked, deliveryTimeoutMs);
    if (takes && open.put(record, wallMs)) return { open, index: open.recordCount - 1 };
    const partition = topic.partition(number);
    if (open !== undefined) {
      partition.filled(open.batch);
      topic.batchClosed(number);
    }
    const { acks, deadlineMs } = asked;
    const plan = { acks, deadlineMs, isExclusive, expectedOffset: undefined, wallMs };
    return this.#begin(partition, [record], plan);
  }

  /**
   * Puts those of the next records behind a placed one that go into its batch too, as far as the turn's
   * share allows; returns how many. Most of what is sent together takes this way, where every step that
   * is taken for each record is felt.
   */
  extend(
    topic: WrittenTopic,
    open: OpenBatch,
    { records, from, wallMs }: Rest,
    share: TurnShare,
  ): number {
    if (from === records.length) return 0;
    const number = open.partition.partition;
    if (topic.open[number] !== open) return 0;
    const { left } = share;
    const before = open.byteLength;
    const bytesEnd = Math.min(this.#options.batchBytesTarget, before + left.bytes);
    const end = Math.min(records.length, from + left.count);
    let next = from;
    try {
      for (; next < end && open.byteLength < bytesEnd; next++) {
        const record = records[next] as ProducerRecord;
        if (!topic.certainlyTakes(number, record)) break;
        if (faultOf(record) !== undefined || isAhead(record, wallMs)) break;
        if (!open.put(record, wallMs)) break;
      }
    } catch {
      // A record that throws when it is read does so again when it is the first, and its sender is told.
    }
    share.count(next - from, open.byteLength - before);
    return next - from;
  }

  /** Puts records that all go to one partition into a batch of their own, all of them or none. */
  appendTogether(topic: WrittenTopic, records: readonly ProducerRecord[], plan: FirstPlan): Placed {
    const [first, ...others] = records as [ProducerRecord, ...ProducerRecord[]];
    const partition = topic.partition(topic.choose(first, plan.acks));
    if (others.some((other) => other.topic !== first.topic || other.partition !== first.partition))
      throw invalidRequest('the records of an atomic batch go to one partition of one topic');
    return this.#begin(partition, records, plan);
  }

  #begin(
    partition: PartitionProducer,
    records: readonly ProducerRecord[],
    plan: FirstPlan,
  ): Placed {
    const open = partition.begin(planOf(partition, this.#options.memory, plan));
    try {
      for (const record of records) {
        if (open.put(record, plan.wallMs)) continue;
        this.#options.suspect();
        throw tooLargeError(record, open.batch.plan.bytesMax);
      }
    } catch (caught) {
      partition.drop(open.batch);
      throw caught;
    }
    this.#options.begun(open.batch, partition);
    partition.begun(open);
    return { open, index: 0 };
  }
}
