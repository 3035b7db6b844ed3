/** Settings of a topic that its logs obey. They come from the metadata and may change at any time. */
import type { FlushMode } from '../../proto/model/acks.ts';
import type { CompactionSettings } from './cleaner/core/compaction-plan.ts';
import type { RetentionSettings } from './core/retention-policy.ts';
import type { RollSettings } from './core/roll-policy.ts';

export interface LogConfig extends RollSettings, RetentionSettings {
  /** When a batch counts as stored: after fdatasync, or once it is in the page cache. */
  readonly flush: FlushMode;
  readonly producerExpiryMs: number;
  /** Set for a log in which only the newest record of each key is kept. */
  readonly compaction: CompactionConfig | undefined;
}

/** Settings of a compacted topic; sizes of segments are the log's. */
export type CompactionConfig = Omit<CompactionSettings, 'segmentBytes'>;

const day = 86_400_000;

/** The defaults of a topic. */
export const defaultLogConfig: LogConfig = {
  flush: 'ack',
  segmentBytes: 128 * 1024 * 1024,
  segmentMs: 7 * day,
  retentionMs: 7 * day,
  retentionBytes: -1,
  producerExpiryMs: day,
  compaction: undefined,
};

/** Bounds of one data directory, each with what happens when it is reached. */
export interface LogLimits {
  /** Free bytes below which appends are refused with DISK_FULL (rule B5.3). */
  readonly reserveBytes: number;
  /** Accepted and not yet stored bytes of one log; beyond it OVERLOADED. */
  readonly maxUnstoredBytesPerLog: number;
  /** The same over all logs of the directory. */
  readonly maxUnstoredBytes: number;
  /** Bytes of recent batches kept for readers at the tail; beyond it the oldest go. */
  readonly tailCacheBytes: number;
  /** Memory of finished reads that is kept for the next; beyond it the collector gets it. */
  readonly maxPooledReadBytes: number;
  /** Files kept open without being used; beyond it the least recently used is closed. */
  readonly maxIdleHandles: number;
  /** Beyond so many busy logs, each with an open file, those that are quiet rest at once. */
  readonly maxLoadedLogs: number;
  /** Producers remembered per log; beyond it the one whose last batch is oldest is forgotten. */
  readonly maxProducersPerLog: number;
  /** Bytes of one write; what is left goes into the next, while more is accepted and acknowledged. */
  readonly maxWriteBytes: number;
  /** Bytes of one journal file. */
  readonly journalFileBytes: number;
  /** Journal files; when all are in use a round flushes in place. */
  readonly maxJournalFiles: number;
  /** Total size of the copies of batches that were truncated after an unclean start. */
  readonly maxTruncatedBytes: number;
  /** Bytes of one log that may be in the journal and not in their segment; beyond it they are written. */
  readonly maxWriteBehindBytes: number;
  /** How often changed logs are checkpointed. */
  readonly checkpointMs: number;
  /** How often retention looks at all logs. */
  readonly retentionCheckMs: number;
  /** How often logs are looked at for compaction. */
  readonly compactionCheckMs: number;
  /** Rate of compaction, over all logs. */
  readonly compactionBytesPerSecond: number;
  /** Memory for the keys of one pass of compaction; more keys take more passes. */
  readonly maxCompactionMapBytes: number;
  /** Rate at which what is flushed of the logs is read again in search of damage; 0: never. */
  readonly scrubBytesPerSecond: number;
  /** A write or flush pending for so long is reported; for twice as long it is fatal (rule B5.9). */
  readonly stalledMs: number;
}

const MiB = 1024 * 1024;

export const defaultLogLimits: LogLimits = {
  reserveBytes: 256 * MiB,
  maxUnstoredBytesPerLog: 32 * MiB,
  maxUnstoredBytes: 128 * MiB,
  tailCacheBytes: 64 * MiB,
  maxPooledReadBytes: 8 * MiB,
  maxIdleHandles: 256,
  maxLoadedLogs: 2_048,
  maxProducersPerLog: 100_000,
  maxWriteBytes: 2 * MiB,
  journalFileBytes: 64 * MiB,
  maxJournalFiles: 4,
  maxTruncatedBytes: 64 * MiB,
  maxWriteBehindBytes: MiB / 8,
  checkpointMs: 5_000,
  retentionCheckMs: 300_000,
  compactionCheckMs: 15_000,
  compactionBytesPerSecond: 16 * MiB,
  maxCompactionMapBytes: 8 * MiB,
  scrubBytesPerSecond: 2 * MiB,
  stalledMs: 10_000,
};
