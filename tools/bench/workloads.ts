/** The named workloads of `highwater bench --workload`. */
import type { FlushMode } from '../../proto/model/acks.ts';
import type { CompressionName } from '../../proto/records/compression-id.ts';

export interface Workload {
  readonly recordBytes: number;
  readonly content: 'random' | 'json';
  readonly isKeyed: boolean;
  readonly partitions: number;
  readonly producers: number;
  readonly compression: CompressionName;
  readonly flush: FlushMode;
  readonly batchBytes: number;
  /** The bytes in flight at full speed, over all producers. With 0, each sends one record at a time. */
  readonly windowBytes: number;
  /** Records per second. Without it, the workload runs at full speed. */
  readonly rate?: number | undefined;
}

const KiB = 1024;

const bulk: Workload = {
  recordBytes: KiB,
  content: 'random',
  isKeyed: false,
  partitions: 6,
  producers: 1,
  compression: 'none',
  flush: 'os',
  batchBytes: 512 * KiB,
  windowBytes: 16 * KiB * KiB,
};
const smallBatches = { batchBytes: 16 * KiB, windowBytes: 4 * KiB * KiB };
const json = {
  ...bulk,
  ...smallBatches,
  recordBytes: 500,
  content: 'json',
  partitions: 12,
} as const;
const awaited = { ...bulk, recordBytes: 200, isKeyed: true, producers: 64, windowBytes: 0 };

export const workloads = {
  bulk,
  keyed: { ...bulk, ...smallBatches, recordBytes: 200, isKeyed: true, partitions: 48 },
  lz4: { ...json, compression: 'lz4' },
  zstd: { ...json, compression: 'zstd', batchBytes: 128 * KiB },
  awaited,
  flushed: { ...awaited, flush: 'ack' },
  quiet: { ...bulk, recordBytes: 200, rate: 500 },
  busy: { ...bulk, rate: 40_000 },
} as const satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof workloads;
export const workloadNames = Object.keys(workloads) as WorkloadName[];
