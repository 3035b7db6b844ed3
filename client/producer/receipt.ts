/**
 * Write acknowledgements. A record's receipt holds only its batch's receipt and an index, and
 * computes everything else on demand.
 */
import { inspect } from 'node:util';
import type { Receipt as WireReceipt } from '../../proto/generated/highwater/v1/produce.ts';
import type { Acks } from '../../proto/model/acks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import { type LeaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { Session } from '../session.ts';
import type {
  DurabilityOptions,
  DurabilityStatus,
  DurabilityTarget,
  WrittenPosition,
} from './durability.ts';

/** Shared by the receipts of all records in a batch. */
export interface BatchReceipt {
  readonly topicId: TopicId;
  readonly topic: string;
  readonly partition: PartitionNumber;
  readonly acks: Acks;
  readonly recordCount: number;
  /** Undefined with acks=none. */
  readonly response: WireReceipt | undefined;
  /** Waits for the records to reach a stronger level. */
  readonly storedLevel: (
    position: WrittenPosition,
    wanted: DurabilityTarget,
    options?: DurabilityOptions,
  ) => Promise<DurabilityStatus>;
}

/** Describes where a record was written and how durable it was when acknowledged. */
export class Receipt {
  readonly #batch: BatchReceipt;
  readonly #index: number;

  /** @internal */
  constructor(batch: BatchReceipt, index: number) {
    this.#batch = batch;
    this.#index = index;
  }

  /** The topic name. */
  get topic(): string {
    return this.#batch.topic;
  }

  /** The topic's unique ID. A topic that is deleted and recreated gets a new one. */
  get topicId(): string {
    return this.#batch.topicId;
  }

  /** The partition that the record was sent to. */
  get partition(): number {
    return this.#batch.partition;
  }

  /** The requested acknowledgement level. */
  get acks(): Acks {
    return this.#batch.acks;
  }

  /** False with `acks: 'none'`, where the record was sent but nothing more is known. */
  get isAcknowledged(): boolean {
    return this.#batch.response !== undefined;
  }

  /** The record's offset, or `-1n` with `acks: 'none'`. */
  get offset(): bigint {
    const { response } = this.#batch;
    return response === undefined ? -1n : BigInt(response.baseOffset + this.#index);
  }

  /** The epoch of the leader that acknowledged the record, or -1 with `acks: 'none'`. */
  get leaderEpoch(): number {
    return this.#batch.response?.leaderEpoch ?? -1;
  }

  /** IDs of the brokers that had stored the record when it was acknowledged. */
  get storedBy(): readonly number[] {
    return this.#batch.response?.storedBy ?? [];
  }

  /** The size of the ISR when the record was acknowledged. */
  get isrSize(): number {
    return this.#batch.response?.isrSize ?? 0;
  }

  /** True if `semi-sync` was requested, but the topic allowed falling back to `leader`. */
  get isFallback(): boolean {
    return this.#batch.response?.degraded ?? false;
  }

  /** True if a retry found the record already written. It is in the log only once. */
  get isDuplicate(): boolean {
    return this.#batch.response?.duplicate ?? false;
  }

  /** A session token for this write. A reader that uses it sees the record on any replica. */
  get sessionToken(): string {
    const session = new Session();
    const { topicId, partition } = this.#batch;
    const position = positionAfter(this.#batch, this.#index);
    if (position !== undefined) session.advance(topicId, partition, position);
    return session.token();
  }

  /**
   * Waits until the record reaches a stronger acknowledgement level than it was sent with.
   * @throws `ACK_TIMEOUT` on a timeout, or `LEADERSHIP_LOST` if the record may have been lost in a
   * failover.
   */
  async reached(acks: Acks, options?: DurabilityOptions): Promise<DurabilityStatus> {
    const position = positionAfter(this.#batch, this.#index);
    if (position === undefined)
      throw new HighwaterError(
        'INVALID_REQUEST',
        'cannot wait for a record sent with acks none: its offset is unknown',
      );
    const { topicId, partition, storedLevel } = this.#batch;
    const found = await storedLevel({ topicId, partition, ...position }, { acks }, options);
    if (found.isReached) return found;
    throw new HighwaterError(
      'ACK_TIMEOUT',
      `timed out waiting for the record to reach acks ${acks}`,
      {
        details: { storedBy: found.storedBy.join(','), isrSize: found.isrSize },
      },
    );
  }

  /** Returns the main fields, with the offset as a string because JSON has no bigint. */
  toJSON(): Record<string, unknown> {
    return { ...this[inspect.custom](), offset: this.offset.toString() };
  }

  /** Returns the fields that `console.log` shows. */
  [inspect.custom](): Record<string, unknown> {
    return {
      topic: this.topic,
      partition: this.partition,
      offset: this.offset,
      leaderEpoch: this.leaderEpoch,
      acks: this.acks,
      storedBy: this.storedBy,
      isrSize: this.isrSize,
      isFallback: this.isFallback,
      isDuplicate: this.isDuplicate,
    };
  }
}

/** The position just after a record of an acknowledged batch. */
export function positionAfter(
  batch: BatchReceipt,
  index: number,
): { readonly offset: Offset; readonly leaderEpoch: LeaderEpoch } | undefined {
  const { response } = batch;
  if (response === undefined) return undefined;
  return { offset: offset(response.baseOffset + index + 1), leaderEpoch: response.leaderEpoch };
}
