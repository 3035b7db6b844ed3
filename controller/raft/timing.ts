/** How patient a quorum is, and its bounds, from the one setting that operators know. */
import type { RaftTiming } from './core/state.ts';

const MiB = 1024 * 1024;

/** When a snapshot is taken, how much of the log before it stays, and in what pieces it travels. */
export interface SnapshotSizes extends Pick<RaftTiming, 'trailingBytes' | 'chunkBytes'> {
  readonly everyBytes: number;
}

export const snapshotSizes: SnapshotSizes = {
  everyBytes: 16 * MiB,
  trailingBytes: 4 * MiB,
  chunkBytes: MiB,
};

/**
 * `electionMs` is the setting `election-ms`; a leader is heard five times in it. Each time wakes every
 * controller: of what an idle node takes, this is the greater part.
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
    maxSnapshotBytes: 256 * MiB,
    trailingBytes,
  };
}
