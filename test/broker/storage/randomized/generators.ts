/** The state and the random generators that the steps of the randomized test share. */
import type { CompactionReport } from '../../../../broker/storage/cleaner/log-compactor.ts';
import type { PartitionLog } from '../../../../broker/storage/log/partition-log.ts';
import {
  defaultLogConfig,
  type LogConfig,
  type LogLimits,
} from '../../../../broker/storage/log-config.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { batch } from '../batches.ts';
import { keyedBatch } from '../cleaner/keyed-batches.ts';
import { keyOf, type LogWorld } from '../log-world.ts';
import type { LogModel } from './log-model.ts';

export interface LogRun {
  readonly world: LogWorld;
  readonly random: SeededRandom;
  readonly logs: number;
  readonly models: LogModel[];
  readonly sequences: ProducerSequences;
  model(partition: number): LogModel;
  append(log: PartitionLog, model: LogModel, count?: number): void;
  /** Appends to all logs at once, so that the flush can go through the journal. */
  burst(): Promise<void>;
  /** Records that a scenario was reached. */
  count(scenario: string): void;
}

export function randomConfig(random: SeededRandom, isKeyed: boolean): LogConfig {
  const compaction = {
    minDirtyRatio: random.below(3) * 0.3,
    minLagMs: 0,
    deleteRetentionMs: random.below(2) * 100,
  };
  return {
    ...defaultLogConfig,
    compaction: isKeyed ? compaction : undefined,
    flush: random.below(4) === 0 ? 'os' : 'ack',
    segmentBytes: 600 + random.below(8) * 700,
  };
}

export function randomLimits(random: SeededRandom): Partial<LogLimits> {
  return {
    reserveBytes: random.below(2) * 100_000,
    stalledMs,
    tailCacheBytes: random.below(3) * 2000,
    journalFileBytes: 4096 * (2 + random.below(4)),
    maxJournalFiles: 2 + random.below(3),
    maxWriteBehindBytes: 300 * (1 + random.below(8)),
    checkpointMs: 20 + random.below(40) ** 2,
    maxWriteBytes: 300 + random.below(2000),
    maxIdleHandles: random.below(6),
    maxOpenFiles: [1, 2, 4, 1_000, 1_000, 1_000][random.fork('files').below(6)] ?? 1,
  };
}

export const stalledMs = 1_000;

export interface HeaderFields {
  readonly baseOffset: number;
  readonly epoch: number;
  readonly producerId: number;
  readonly baseSequence: number;
}

/** Mixes a few hot keys with enough others to fill a small map, plus tombstones and null keys. */
export function randomKeyedBatch(
  random: SeededRandom,
  header: HeaderFields,
  count: number,
): Buffer {
  const { baseOffset, epoch, producerId, baseSequence } = header;
  const keyAt = (at: number): string => {
    const few = random.below(12);
    return few < 4 ? `key ${few}` : `k${at % 100}`;
  };
  const records = Array.from({ length: count }, (_, index) => ({
    key: random.below(20) === 0 ? null : keyAt(baseOffset + index),
    value: random.below(4) === 0 ? null : `${baseOffset + index}`.padEnd(random.below(60)),
    timestamp: 1 + random.below(50),
  }));
  const producerEpoch = producerId < 0 ? -1 : 0;
  return keyedBatch(
    { baseOffset, epoch, seal: { producerId, producerEpoch, baseSequence } },
    records,
  );
}

/** A batch whose records are filler bytes. */
export function randomOpaqueBatch(
  random: SeededRandom,
  header: HeaderFields,
  content: { readonly count: number; readonly fill: number },
): Buffer {
  const producerEpoch = header.producerId < 0 ? -1 : 0;
  return batch({ ...header, ...content, producerEpoch, payload: random.below(300) });
}

/** Tracks the next sequence number of each log's producers. */
export class ProducerSequences {
  readonly #next = new WeakMap<LogModel, Map<number, number>>();

  /** The sequence of a producer's next batch; -1 for one without an id. */
  take(model: LogModel, producerId: number, count: number): number {
    if (producerId < 0) return -1;
    const next = this.#next.getOrInsert(model, new Map());
    const sequence = next.get(producerId) ?? 0;
    next.set(producerId, sequence + count);
    return sequence;
  }

  /** Continues each producer after its last batch in the log. */
  reset(model: LogModel): void {
    const next = new Map<number, number>();
    for (const appended of model.batches) {
      if (appended.producerId < 0) continue;
      next.set(
        appended.producerId,
        appended.baseSequence + appended.endOffset - appended.baseOffset,
      );
    }
    this.#next.set(model, next);
  }
}

/** Starts a compaction with a random rate and map size. */
export function beginCompaction(
  world: LogWorld,
  random: SeededRandom,
  partition: number,
): Promise<CompactionReport | undefined> {
  const throttle = new TokenBucket(world.clock, random.below(2) === 0 ? 1e9 : 200_000);
  const maxMapBytes = random.below(3) === 0 ? 0 : 1024 * 1024;
  const request = { throttle, maxMapBytes, mayDropTombstones: random.below(4) > 0 };
  return world.directory.compact(keyOf(partition), request);
}
