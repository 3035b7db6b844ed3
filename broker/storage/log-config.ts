import type { FlushMode } from '../../proto/model/acks.ts';
import type { CompactionSettings } from './core/compaction-policy.ts';
import type { RetentionSettings, RollSettings } from './core/log-policies.ts';

/** Per-topic settings. They come from the cluster metadata and may change at any time. */
export interface LogConfig extends RollSettings, RetentionSettings {
  /** When a batch counts as stored: after fdatasync, or once it is in the page cache. */
  readonly flush: FlushMode;
  readonly producerExpiryMs: number;
  /** Undefined unless the topic is compacted. */
  readonly compaction: CompactionConfig | undefined;
  /** Retention deletes only records that are in remote storage. */
  readonly isTiered?: boolean;
  /** Lets every append use the disk reserve, as markers do. The writer must limit itself. */
  readonly mayUseReserve?: boolean;
}

export type CompactionConfig = Omit<CompactionSettings, 'segmentBytes'>;

const day = 86_400_000;

export const defaultLogConfig: LogConfig = {
  flush: 'ack',
  segmentBytes: 128 * 1024 * 1024,
  segmentMs: 7 * day,
  retentionMs: 7 * day,
  retentionBytes: -1,
  producerExpiryMs: day,
  compaction: undefined,
};

/** Limits and intervals that apply to a whole data directory. */
export interface LogLimits {
  /** Appends are rejected with DISK_FULL if they would leave less free space (rule disk-reserve). */
  readonly reserveBytes: number;
  /** Accepted but unstored bytes per log. Above this, appends are rejected with OVERLOADED. */
  readonly maxUnstoredBytesPerLog: number;
  /** The same limit across all logs. */
  readonly maxUnstoredBytes: number;
  /** The size of the cache of recently appended batches. */
  readonly tailCacheBytes: number;
  /** The total size of the free read buffers that are kept for reuse. One response can take over half. */
  readonly maxPooledReadBytes: number;
  /** The bytes that may be read from the page cache on the event loop in one tick. */
  readonly maxInlineReadBytes: number;
  /** Unused files kept open. Above this, the least recently used one is closed. */
  readonly maxIdleHandles: number;
  /** Segment files that may be open at once. Above this, reads and writes wait for one to close. */
  readonly maxOpenFiles: number;
  /** Above this many loaded logs, quiet ones are unloaded promptly, which closes their files. */
  readonly maxLoadedLogs: number;
  /** Above this, the log forgets the producer that wrote least recently. */
  readonly maxProducersPerLog: number;
  /** The memory of the producer state of all logs. The rest of it stays in their snapshots. */
  readonly maxProducerBytes: number;
  /** The size limit of a single write to a segment. */
  readonly maxWriteBytes: number;
  readonly journalFileBytes: number;
  /** When all journal files are in use, flushes go to the segment files instead. */
  readonly maxJournalFiles: number;
  /** Total size of the copies of batches that were truncated after an unclean start. */
  readonly maxTruncatedBytes: number;
  /** Bytes per log that may be journaled before they are written to their segment. */
  readonly maxWriteBehindBytes: number;
  /** How often changed logs are checkpointed. */
  readonly checkpointMs: number;
  /** How often logs are checked for expired segments. */
  readonly retentionCheckMs: number;
  /** How often logs are checked for compaction. */
  readonly compactionCheckMs: number;
  /** The compaction rate limit across all logs. */
  readonly compactionBytesPerSecond: number;
  /** Memory for the offset maps of the running compaction passes. More keys take more passes. */
  readonly maxCompactionMapBytes: number;
  /** The rate at which flushed data is re-read to detect corruption. 0 disables scrubbing. */
  readonly scrubBytesPerSecond: number;
  /** A write or flush that takes this long is reported. Twice as long is fatal (rule hung-flush-is-fatal). */
  readonly stalledMs: number;
}

const MiB = 1024 * 1024;

export const defaultLogLimits: LogLimits = {
  reserveBytes: 256 * MiB,
  maxUnstoredBytesPerLog: 32 * MiB,
  maxUnstoredBytes: 128 * MiB,
  tailCacheBytes: 64 * MiB,
  maxPooledReadBytes: 16 * MiB,
  maxInlineReadBytes: 8 * MiB,
  maxIdleHandles: 256,
  maxOpenFiles: 4_096,
  maxLoadedLogs: 2_048,
  maxProducersPerLog: 100_000,
  maxProducerBytes: 128 * MiB,
  maxWriteBytes: 2 * MiB,
  journalFileBytes: 64 * MiB,
  maxJournalFiles: 4,
  maxTruncatedBytes: 64 * MiB,
  maxWriteBehindBytes: MiB / 8,
  checkpointMs: 5_000,
  retentionCheckMs: 300_000,
  compactionCheckMs: 15_000,
  compactionBytesPerSecond: 64 * MiB,
  maxCompactionMapBytes: 128 * MiB,
  scrubBytesPerSecond: 2 * MiB,
  stalledMs: 10_000,
};
