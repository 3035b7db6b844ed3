/**
 * A client that reads a topic from its beginning and follows it, from the leader or any replica, with
 * the production client library.
 *
 * S17: it sees nothing above the watermark. S16: an offset has one value for ever, whoever reads it and
 * whenever; and offsets come in order, without a hole. Where an unclean election has lost what was read, the reader
 * is told, and begins anew: it never goes on in another history.
 */

import { openClient } from '../../../client/client.ts';
import type { ReadRecord } from '../../../client/reader/read-record.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Losses } from '../checkers/losses.ts';
import type { SimCluster } from './sim-cluster.ts';

export type ReadFrom = 'leader' | 'nearest' | number;

interface SeenRecord {
  readonly value: string;
  readonly epoch: number;
}

/** All that any reader has seen: by `topic/partition` and offset. */
export class SeenRecords {
  readonly values = new Map<string, Map<number, SeenRecord>>();
  count = 0;

  /** What was seen at the offset before, if it was another and neither is lost. */
  see(
    place: string,
    offset: number,
    record: SeenRecord,
    isLost: (epoch: number) => boolean,
  ): string | undefined {
    if (isLost(record.epoch)) return undefined;
    let seen = this.values.get(place);
    if (seen === undefined) this.values.set(place, (seen = new Map<number, SeenRecord>()));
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
  readonly seen: SeenRecords;
  /** The highest watermark so far of a partition of the topic. */
  readonly watermark: (topic: string, partition: number) => number;
  readonly losses: Losses;
}

export class SimReader {
  readonly #cluster: SimCluster;
  readonly #options: SimReaderOptions;
  /** The next offset of each partition. */
  readonly #next = new Map<number, number>();
  /** Of the record before it. */
  readonly #epochs = new Map<number, number>();
  readonly #stop = new AbortController();

  constructor(cluster: SimCluster, options: SimReaderOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** True if everything below the watermarks was read, of what is where it reads. */
  get isLevel(): boolean {
    const { topic, watermark, readFrom } = this.#options;
    return this.#cluster
      .partitions()
      .filter((one) => one.topic.name === topic)
      .every(({ state }) => {
        if (typeof readFrom === 'number' && !state.replicas.some((one) => one === readFrom))
          return true;
        const end = watermark(topic, state.partition);
        return end === 0 || this.#next.get(state.partition) === end;
      });
  }

  async run(): Promise<void> {
    const { number, topic } = this.#options;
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
        for await (const record of client.reader({ topic, from: 'earliest', readFrom, signal }))
          this.#take(record);
      } catch (caught) {
        if (signal.aborted) break;
        const { code } = HighwaterError.from(caught);
        world.reach(`reader ${code}`);
        // The node does not hold a replica of every partition, and a reader of all is told so.
        if (code === 'INVALID_REQUEST') readFrom = 'nearest';
        await world.sleep(200);
      }
    }
    await client.close();
  }

  stop(): void {
    this.#stop.abort();
  }

  #take(record: ReadRecord): void {
    const { world } = this.#cluster;
    const { topic, seen, watermark, readFrom, losses } = this.#options;
    const place = `${topic}/${record.partition}`;
    const offset = Number(record.offset);
    const before = this.#next.get(record.partition) ?? 0;
    if (offset !== before)
      world.fail('reads-in-order', `${place}: ${offset} was read where ${before} was next`);
    const epoch = record.leaderEpoch;
    const where = `${record.topicId}/${record.partition}`;
    const epochBefore = this.#epochs.get(record.partition) ?? epoch;
    if (offset > 0 && losses.isApart(where, epochBefore, epoch))
      world.fail(
        'reads-one-history',
        `${place}: ${offset} of epoch ${epoch} was read behind epoch ${epochBefore}`,
      );
    this.#epochs.set(record.partition, epoch);
    const isLost = (of: number): boolean => offset >= losses.lostFrom(where, of);
    if (offset >= watermark(topic, record.partition) && !isLost(epoch))
      world.fail('reads-below-watermark', `${place}: ${offset} was read from ${readFrom}`);
    const other = seen.see(place, offset, { value: record.text(), epoch }, isLost);
    if (other !== undefined)
      world.fail(
        'reads-agree',
        `${place}: ${record.text()} was read at ${offset}, before ${other}`,
      );
    this.#next.set(record.partition, offset + 1);
  }
}
