/**
 * A model of one partition: its replicated log as the leaders wrote it, with nothing compacted or
 * deleted. It shares no transaction logic with the broker.
 */

import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import {
  decodeMarker,
  isTransactional,
  type TransactionOutcome,
} from '../../../proto/records/control-batch.ts';
import { decodeBatches } from '../../broker/storage/cleaner/keyed-batches.ts';
import { firstHeader } from '../../broker/storage/transaction-script.ts';
import { Violation } from '../world.ts';

interface ModelTransaction {
  readonly firstOffset: number;
  /** Infinity while it is open. */
  markerOffset: number;
  outcome: TransactionOutcome | 'open';
}

export interface ModelRecord {
  readonly offset: number;
  readonly key: string;
  readonly value: string;
  readonly transaction: ModelTransaction | undefined;
}

export class TransactionHistory {
  readonly name: string;
  readonly isCompacted: boolean;
  /** Everything that leaders have appended, by `epoch@offset`. Only some of it gets replicated. */
  readonly #appended = new Map<string, Buffer>();
  /** Indexed by offset. Markers leave holes. */
  readonly #records: (ModelRecord | undefined)[] = [];
  readonly #transactions: ModelTransaction[] = [];
  readonly #open = new Map<number, ModelTransaction>();
  #end = 0;
  #deletedBelow = 0;

  constructor(name: string, isCompacted: boolean) {
    this.name = name;
    this.isCompacted = isCompacted;
  }

  /** The highest high watermark of any replica. */
  get end(): number {
    return this.#end;
  }

  onAppended(batch: Buffer): void {
    const { leaderEpoch, baseOffset } = firstHeader(batch);
    this.#appended.set(`${leaderEpoch}@${baseOffset}`, Buffer.from(batch));
  }

  /** Extends the model to the replica's high watermark. */
  advance(replica: PartitionDriver): void {
    this.#deletedBelow = Math.max(this.#deletedBelow, replica.log.logStartOffset);
    while (this.#end < replica.highWatermark) {
      const batch = this.#appended.get(`${replica.reader.epochAt(offset(this.#end))}@${this.#end}`);
      if (batch === undefined)
        throw new Violation('audit', `no leader wrote ${this.name}@${this.#end}`);
      this.#apply(batch, firstHeader(batch));
    }
  }

  lastStableOffset(highWatermark = this.#end): number {
    const oldest = this.#transactions.find(({ markerOffset }) => markerOffset >= highWatermark);
    return Math.min(highWatermark, oldest?.firstOffset ?? Infinity);
  }

  /** The records in [from, to) that are committed or belong to no transaction. */
  committed(from = 0, to = this.#end): ModelRecord[] {
    return this.#records
      .slice(from, to)
      .filter((record) => record !== undefined)
      .filter(({ transaction }) => (transaction?.outcome ?? 'commit') === 'commit');
  }

  /** The first committed record in [from, to) that neither compaction nor deletion may remove. */
  firstRequired(from: number, to = this.#end): ModelRecord | undefined {
    const isSuperseded = (record: ModelRecord): boolean =>
      this.isCompacted && this.committed(record.offset + 1).some(({ key }) => key === record.key);
    return this.committed(Math.max(from, this.#deletedBelow), to).find(
      (record) => !isSuperseded(record),
    );
  }

  /** Describes what is wrong if a committed read from `from` returns this record next. */
  checkRead(from: number, at: number, value: string | null): string | undefined {
    const where = `${this.name}@${at}`;
    if (at < from) return `${where} was returned after offset ${from - 1}`;
    if (at >= this.lastStableOffset())
      return `${where} was returned while the LSO is ${this.lastStableOffset()}`;
    if (this.committed(at, at + 1)[0]?.value !== value)
      return `${where} was returned, but is not a committed record`;
    const skipped = this.firstRequired(from, at);
    return skipped && `the committed record ${this.name}@${skipped.offset} was skipped`;
  }

  #apply(batch: Buffer, header: BatchHeader): void {
    const { producerId, baseOffset } = header;
    this.#end = header.lastOffset + 1;
    const marker = decodeMarker(batch, header);
    let transaction = isTransactional(header) ? this.#open.get(producerId) : undefined;
    if (marker !== undefined) {
      if (transaction === undefined) return;
      transaction.markerOffset = baseOffset;
      transaction.outcome = marker.outcome;
      this.#open.delete(producerId);
      return;
    }
    if (isTransactional(header) && transaction === undefined) {
      transaction = { firstOffset: baseOffset, markerOffset: Infinity, outcome: 'open' };
      this.#open.set(producerId, transaction);
      this.#transactions.push(transaction);
    }
    for (const { offset: at, key, value } of decodeBatches(batch).flatMap(({ records }) => records))
      this.#records[at] = { offset: at, key: key ?? '', value: value ?? '', transaction };
  }
}
