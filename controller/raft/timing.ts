/** Default Raft timeouts and size limits. */
import type { RaftTiming } from './core/state.ts';

const MiB = 1024 * 1024;

/** The snapshot interval, the log kept after compaction, and the transfer chunk size. */
export interface SnapshotSizes extends Pick<RaftTiming, 'trailingBytes' | 'chunkBytes'> {
  readonly everyBytes: number;
}

export const snapshotSizes: SnapshotSizes = {
  everyBytes: 16 * MiB,
  trailingBytes: 4 * MiB,
  chunkBytes: MiB,
};

/**
 * Derives the timing from the `election-ms` setting. There are only five heartbeats per election
 * timeout, because they account for most of an idle node's CPU time.
 *
 * The core adds the measured round trip to its timeouts. The sizes are fixed: even at 300 ms they carry
 * 13 MB of entries or 3 MB of a snapshot per second, far more than metadata changes by.
 */
export function raftTiming(
  electionMs: number,
  { trailingBytes, chunkBytes } = snapshotSizes,
): RaftTiming {
  return {
    electionMs,
    heartbeatMs: Math.max(10, Math.floor(electionMs / 5)),
    maxAppendBytes: MiB,
    maxInFlightBytes: 4 * MiB,
    chunkBytes,
    maxSnapshotBytes: 512 * MiB,
    trailingBytes,
  };
}
