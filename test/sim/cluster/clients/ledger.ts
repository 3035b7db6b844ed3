/**
 * The outcome of every send, as its producer saw it. Values are unique, so a stored record can be
 * traced back to its send.
 */
import type { Acks } from '../../../../proto/model/acks.ts';

export type SendOutcome = 'in-flight' | 'acknowledged' | 'not-written' | 'maybe-written';

export interface SentRecord {
  readonly value: string;
  /**
   * `topic/partition`. The churned topic uses `topic#incarnation/partition`, with `?` if unknown.
   */
  readonly partitionKey: string;
  readonly key: string | undefined;
  readonly writer: number;
  /** Position in the writer's send order. */
  readonly number: number;
  readonly acks: Acks;
  outcome: SendOutcome;
  offset: number | undefined;
  /** Leader epoch from the receipt. */
  epoch?: number | undefined;
  /** Topic ID from the receipt. */
  topicId: string | undefined;
}

/**
 * Whether the record may be in this partition. One sent during topic recreation may be in any
 * incarnation.
 */
export function mayBeAt(record: SentRecord, partitionKey: string): boolean {
  return (
    record.partitionKey === partitionKey ||
    record.partitionKey === partitionKey.replace(/#[0-9]+/, '#?')
  );
}

/** Called for each record that must survive faults. */
export type OnGuaranteed = (
  partitionKey: string,
  offset: number,
  acks: Acks,
  epoch: number,
) => void;

export class Ledger {
  readonly records = new Map<string, SentRecord>();
  /** Acknowledged at a level that survives faults, in the order of the acknowledgements. */
  guaranteed: SentRecord[] = [];
  acknowledged = 0;
  readonly #onGuaranteed: OnGuaranteed;

  constructor(onGuaranteed: OnGuaranteed) {
    this.#onGuaranteed = onGuaranteed;
  }

  sent(record: SentRecord): void {
    this.records.set(record.value, record);
  }

  acknowledge(record: SentRecord, offset: number, isFallback: boolean): void {
    record.outcome = 'acknowledged';
    this.acknowledged++;
    if (record.acks === 'none') return;
    record.offset = offset;
    if (record.acks === 'leader' || isFallback) return;
    this.guaranteed.push(record);
    this.#onGuaranteed(record.partitionKey, offset, record.acks, record.epoch ?? 0);
  }

  /**
   * Requires `acks=leader` and fallback writes to survive too, for runs with only planned leader
   * changes.
   */
  guaranteeAllLevels(): void {
    this.guaranteed = [...this.records.values()].filter(({ offset }) => offset !== undefined);
  }

  /**
   * Drops the guarantee for records lost in unclean elections. A replica that was still catching up
   * may also lack a record that compaction removed in favour of a lost one.
   */
  excuseLosses(partitionKey: string, lostFrom: (epoch: number) => number): void {
    const lost = [...this.records.values()].filter(
      ({ offset = -1, epoch = 0, ...record }) =>
        record.partitionKey === partitionKey && offset >= lostFrom(epoch),
    );
    const isReplaced = ({ key, number, epoch = 0, ...record }: SentRecord): boolean =>
      key !== undefined &&
      record.partitionKey === partitionKey &&
      lostFrom(epoch) < Infinity &&
      lost.some((later) => later.key === key && later.number > number);
    this.guaranteed = this.guaranteed.filter(
      (record) => !lost.includes(record) && !isReplaced(record),
    );
  }
}
