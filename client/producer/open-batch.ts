/**
 * A batch while it takes records: its builder, and in the same object all else that a record asks. Where a thousand
 * are open, each object that a record touches has left the processor's caches since the record before, and costs as
 * much as copying a KiB.
 */
import type { Acks } from '../../proto/model/acks.ts';
import { BatchBuilder } from '../../proto/records/batch-builder.ts';
import type { BatchWaiters, WaitingGroup, WaitingOne } from './batch-waiters.ts';
import type { PartitionProducer, WaitedBatch } from './partition-producer.ts';
import type { ProducerRecord } from './record.ts';

export class OpenBatch extends BatchBuilder {
  readonly acks: Acks;
  readonly deadlineMs: number;
  /** Who waits for the last record, unless that has a promise of its own. */
  #group: WaitingGroup | undefined;
  readonly #waiters: BatchWaiters;
  readonly partition: PartitionProducer;
  readonly batch: WaitedBatch;

  /** Begins a batch behind all others of the partition. */
  constructor(partition: PartitionProducer, plan: WaitedBatch['plan']) {
    super({
      maxBytes: plan.bytesMax,
      expectedBytes: plan.bytesExpected,
      memory: plan.memory,
      allocator: plan.source,
    });
    this.acks = plan.acks;
    this.deadlineMs = plan.deadlineMs;
    this.#waiters = plan.waiters;
    this.partition = partition;
    this.batch = partition.queue.begin(plan, this);
  }

  /** Appends a record, at `wallMs` if it names no time; false if the batch has no room for it. */
  put({ timestamp, key, value, headers }: ProducerRecord, wallMs: number): boolean {
    const before = this.bytesHeld;
    const isTaken = this.append(timestamp ?? wallMs, key, value, headers);
    if (this.bytesHeld !== before) this.partition.recount(this.batch);
    return isTaken;
  }

  /** The record at an index has a promise of its own. */
  awaitOne(index: number, waiting: WaitingOne): void {
    this.#group = undefined;
    this.#waiters.one(index, waiting);
  }

  /** The records from an index on belong to a group, until somebody else comes. */
  awaitGroup(index: number, group: WaitingGroup): void {
    if (group === this.#group) return;
    this.#group = group;
    this.#waiters.group(index, group);
  }
}
