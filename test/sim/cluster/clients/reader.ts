/**
 * Tails a topic from the beginning with the production client. Checks that it sees only committed
 * records (rule read-records-stay-readable), in order and without gaps, and that all readers see the same
 * value at an offset (rule read-records-stay-readable). If an unclean election loses records it has read,
 * the read must fail instead of continuing in the new history.
 */

import { openClient } from '../../../../client/client.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { LossTracker } from '../../checkers/losses.ts';
import type { SimCluster } from '../sim-cluster.ts';

export type ReadFrom = 'leader' | 'nearest' | number;

/** The part of a record that is checked, whichever protocol delivered it. */
export interface ObservedRecord {
  readonly topicId: string;
  readonly partition: number;
  readonly offset: number | bigint;
  readonly leaderEpoch: number;
  text(): string;
}

interface SeenRecord {
  readonly value: string;
  readonly epoch: number;
}

/** Every record that any reader has seen, by `topic/partition` and offset. */
export class SeenRecords {
  readonly values = new Map<string, Map<number, SeenRecord>>();
  count = 0;

  /**
   * Records a read. Returns the conflicting earlier value, if there is one and neither was lost.
   */
  see(
    partitionKey: string,
    offset: number,
    record: SeenRecord,
    isLost: (epoch: number) => boolean,
  ): string | undefined {
    if (isLost(record.epoch)) return undefined;
    const seen = this.values.getOrInsertComputed(partitionKey, () => new Map());
    const known = seen.get(offset);
    const kept = known === undefined || isLost(known.epoch) ? record : known;
    seen.set(offset, kept);
    this.count++;
    return kept.value === record.value ? undefined : kept.value;
  }
}

export interface SimReaderOptions {
  readonly number: number;
  readonly topic: string;
  readonly readFrom: ReadFrom;
  /** Reads the topic in place of the production client. */
  readonly source?: { read(signal: AbortSignal): AsyncIterable<ObservedRecord> };
  readonly seen: SeenRecords;
  /** Returns a partition's peak high watermark. */
  readonly watermark: (topic: string, partition: number) => number;
  readonly losses: LossTracker;
}

export class SimReader {
  readonly #cluster: SimCluster;
  readonly #options: SimReaderOptions;
  /** The next offset of each partition. */
  readonly #next = new Map<number, number>();
  /** Leader epoch of the last record read from each partition. */
  readonly #epochs = new Map<number, number>();
  readonly #stop = new AbortController();

  constructor(cluster: SimCluster, options: SimReaderOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Whether the reader has seen every committed record available from its source. */
  get isCaughtUp(): boolean {
    const { topic, watermark, readFrom } = this.#options;
    return this.#cluster
      .partitions()
      .filter((placed) => placed.topic.name === topic)
      .every(({ state }) => {
        if (typeof readFrom === 'number' && !state.replicas.some((node) => node === readFrom))
          return true;
        const end = watermark(topic, state.partition);
        return end === 0 || this.#next.get(state.partition) === end;
      });
  }

  async run(): Promise<void> {
    const { number, topic, source } = this.#options;
    let { readFrom } = this.#options;
    const { world } = this.#cluster;
    const client = await openClient(this.#cluster.clientRuntime(`reader-${number}`), {
      brokers: this.#cluster.addresses,
      connectTimeoutMs: 120_000,
    });
    const { signal } = this.#stop;
    while (!signal.aborted) {
      this.#next.clear();
      try {
        const records =
          source?.read(signal) ?? client.reader({ topic, from: 'earliest', readFrom, signal });
        for await (const record of records) this.#onRecord(record);
      } catch (caught) {
        if (signal.aborted) break;
        const { code } = HighwaterError.from(caught);
        world.reach(`reader ${code}`);
        // The chosen node does not host every partition of the topic.
        if (code === 'INVALID_REQUEST') readFrom = 'nearest';
        await world.sleep(200);
      }
    }
    await client.close();
  }

  stop(): void {
    this.#stop.abort();
  }

  #onRecord(record: ObservedRecord): void {
    const { world } = this.#cluster;
    const { topic, seen, watermark, readFrom, losses } = this.#options;
    const partitionKey = `${topic}/${record.partition}`;
    const offset = Number(record.offset);
    const before = this.#next.get(record.partition) ?? 0;
    if (offset !== before)
      world.fail('reads-in-order', `${partitionKey}: read offset ${offset}, expected ${before}`);
    const epoch = record.leaderEpoch;
    const where = `${record.topicId}/${record.partition}`;
    const epochBefore = this.#epochs.get(record.partition) ?? epoch;
    if (offset > 0 && losses.areDivergent(where, epochBefore, epoch))
      world.fail(
        'reads-one-history',
        `${partitionKey}: offset ${offset} of epoch ${epoch} cannot follow epoch ${epochBefore}`,
      );
    this.#epochs.set(record.partition, epoch);
    const isLost = (of: number): boolean => offset >= losses.lostFrom(where, of);
    if (offset >= watermark(topic, record.partition) && !isLost(epoch))
      world.fail('reads-below-watermark', `${partitionKey}: ${offset} was read from ${readFrom}`);
    const other = seen.see(partitionKey, offset, { value: record.text(), epoch }, isLost);
    if (other !== undefined)
      world.fail(
        'reads-agree',
        `${partitionKey}: read ${record.text()} at offset ${offset}, but an earlier read returned ${other}`,
      );
    this.#next.set(record.partition, offset + 1);
  }
}
