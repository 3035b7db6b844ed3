/**
 * Reads one partition with committed isolation, over either protocol, and checks each record
 * (rule committed-reads-are-exact).
 */

import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { fetchApi } from '../../../../proto/kafka/messages/records.ts';
import { batchHeaders } from '../../../../proto/records/batch-header.ts';
import {
  decodeMarker,
  isControl,
  isTransactional,
} from '../../../../proto/records/control-batch.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { decodeBatches } from '../../../broker/storage/cleaner/keyed-batches.ts';
import type { TransactionHistory } from '../../checkers/transaction-history.ts';
import { choose } from '../../world.ts';
import { KafkaConnections } from './kafka-connections.ts';
import type { TransactionStage } from './stage.ts';

export interface CommittedReaderOptions {
  readonly topic: string;
  readonly partition: number;
  readonly history: TransactionHistory;
}

type AbortedList = readonly { readonly producerId: number; readonly firstOffset: number }[];

export class CommittedReader {
  readonly #stage: TransactionStage;
  readonly #options: CommittedReaderOptions;
  readonly #random: SeededRandom;
  /** The offset after the last record of the current pass. */
  #next = 0;

  constructor(stage: TransactionStage, options: CommittedReaderOptions) {
    this.#stage = stage;
    this.#options = options;
    this.#random = stage.cluster.world.random.fork(`reader of ${options.history.name}`);
  }

  get isCaughtUp(): boolean {
    return this.#options.history.firstRequired(this.#next) === undefined;
  }

  /** Starts over from time to time, to read what has been compacted or copied since. */
  async run(): Promise<void> {
    for (let pass = 1; this.#stage.phase !== 'stopped'; pass++) {
      this.#next = 0;
      const source = choose(this.#random, ['leader', 'nearest', 'kafka'] as const);
      const { time } = this.#stage.cluster.world;
      const endMs = time.now() + 500 + this.#random.below(4_000);
      const isOver = () => this.#stage.phase !== 'settling' && time.now() > endMs;
      await (source === 'kafka' ? this.#readAsKafka(isOver) : this.#read(pass, source, isOver));
    }
  }

  #read(pass: number, readFrom: 'leader' | 'nearest', isOver: () => boolean): Promise<void> {
    const { topic, partition } = this.#options;
    return this.#stage.withClient(`${topic}-${partition}-reader.${pass}`, async (client) => {
      for await (const record of client.reader({
        topic,
        partition,
        readFrom,
        onOutOfRange: 'earliest',
      })) {
        this.#onRecord(readFrom, Number(record.offset), String(record.value));
        if (isOver()) return;
      }
    });
  }

  async #readAsKafka(isOver: () => boolean): Promise<void> {
    const { topic, partition } = this.#options;
    const { cluster } = this.#stage;
    const connections = new KafkaConnections(cluster);
    for (let fetchOffset = 0; !isOver(); await cluster.world.sleep(30)) {
      const partitions = [
        { partition, fetchOffset, partitionMaxBytes: choose(this.#random, [300, 100_000]) },
      ];
      const request = {
        maxWaitMs: 400,
        minBytes: 1,
        isolationLevel: 1,
        topics: [{ topic, partitions }],
      };
      const response = await connections.call(connections.leaderOf(this.#options), (connection) =>
        connection.send(fetchApi, 11, request),
      );
      const data = response?.responses[0]?.partitions[0];
      if (data?.errorCode === kafkaErrors.OFFSET_OUT_OF_RANGE) return;
      if (data?.records)
        fetchOffset = this.#filter(data.records, data.abortedTransactions ?? [], fetchOffset);
    }
  }

  /** Drops aborted batches as Kafka's consumer does. Returns the offset to fetch next. */
  #filter(batches: Buffer, aborted: AbortedList, from: number): number {
    const aborting = new Set<number>();
    let end: number | undefined;
    for (const header of batchHeaders(batches)) {
      for (const { producerId, firstOffset } of aborted)
        if (firstOffset >= (end ?? 0) && firstOffset <= header.lastOffset) aborting.add(producerId);
      end = header.lastOffset + 1;
      if (decodeMarker(batches, header)?.outcome === 'abort') aborting.delete(header.producerId);
      if (isControl(header) || (isTransactional(header) && aborting.has(header.producerId)))
        continue;
      const [batch] = decodeBatches(batches.subarray(header.at, header.at + header.byteLength));
      for (const { offset, value } of batch?.records ?? [])
        if (offset >= from) this.#onRecord('kafka', offset, value);
    }
    return end ?? from;
  }

  #onRecord(source: string, offset: number, value: string | null): void {
    const { world } = this.#stage.cluster;
    const problem = this.#options.history.checkRead(this.#next, offset, value);
    if (problem !== undefined)
      world.fail('rule committed-reads-are-exact', `${source} reader: ${problem}`);
    world.reach(`committed read: ${source}`);
    this.#next = offset + 1;
  }
}
