/** What a replica knows of itself and, as a leader, of its followers. */
import type { ReplicaProgress } from '../../proto/generated/highwater/v1/admin.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { behindSinceMs } from '../replication/core/lag.ts';
import { lagBytesOf } from '../replication/lag-bytes.ts';
import { type MeasuringTime, measuredInTime } from '../replication/measuring-time.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';

type TimedReplica = Pick<PartitionDriver, 'state' | 'watermark' | 'nowMs' | 'ledSinceMs'> &
  Partial<Pick<PartitionDriver, 'additions'>>;

/** For each replica its rows, with the bytes that followers have not stored as far as there is time to measure them. */
export async function measuredProgressOf(
  replicas: readonly (PartitionDriver | undefined)[],
  time: MeasuringTime,
): Promise<ReplicaProgress[][]> {
  const counted = replicas.map((replica) => ({
    replica,
    rows: replica ? progressOf(replica) : [],
  }));
  const measured = await measuredInTime(
    counted,
    time,
    ({ rows }) =>
      Math.max(0, ...rows.slice(1).map((row) => (rows[0]?.logEnd ?? 0) - row.storedEnd)),
    async ({ replica, rows }) => ({ replica, rows: replica ? await withBytes(replica, rows) : [] }),
  );
  return measured.map(({ rows }) => rows);
}

async function withBytes(
  { log }: PartitionDriver,
  rows: readonly ReplicaProgress[],
): Promise<ReplicaProgress[]> {
  const behind = rows.filter(({ lagBytes }) => lagBytes === undefined);
  const bytes = await lagBytesOf(log, new Map(behind.map((row) => [row.nodeId, row.storedEnd])));
  return rows.map((row) => ({ ...row, lagBytes: row.lagBytes ?? bytes.get(row.nodeId) }));
}

/** The leader's row first, then one for each follower that it hears; bytes are told only where none are lacking. */
function progressOf(replica: TimedReplica): ReplicaProgress[] {
  const { state, watermark, nowMs, ledSinceMs } = replica;
  const { role, log } = state;
  const own = {
    nodeId: state.self,
    logEnd: log.end,
    storedEnd: log.stored,
    highWatermark: watermark,
    lagBytes: 0,
    lagMs: 0,
  };
  if (role.kind !== 'leader') return [own];
  const followers = Array.from(role.followers, ([nodeId, progress]) => {
    const sinceMs = Math.max(ledSinceMs, behindSinceMs(state, progress) ?? nowMs);
    // A stored end is taken only from the start of the epoch on: until then the log end shows how it catches up.
    const storedEnd = progress.storedEnd ?? progress.logEnd;
    return {
      nodeId,
      logEnd: progress.logEnd,
      storedEnd,
      highWatermark: watermark,
      lagBytes: storedEnd < log.end ? undefined : 0,
      lagMs: Math.round(nowMs - sinceMs),
    };
  });
  return [own, ...followers];
}

export interface FollowerLag {
  readonly nodeId: NodeId;
  /** What it lacks begins here. */
  readonly from: Offset;
  readonly records: number;
  readonly ms: number;
}

/**
 * Of every follower of a leader. One that it has never heard, as the leader before it that died, lacks at least
 * what was written since this one leads.
 */
export function followerLagsOf(replica: TimedReplica): FollowerLag[] {
  const { role, log, metadata, self } = replica.state;
  if (role.kind !== 'leader') return [];
  const rows = progressOf(replica);
  const followers = (metadata?.replicas ?? []).filter(({ nodeId }) => nodeId !== self);
  return followers.map(({ nodeId }) => {
    const row = rows.find((one) => one.nodeId === nodeId);
    const end = row?.storedEnd ?? role.epochStart;
    const from = end > log.start ? end : log.start;
    const knownSinceMs = Math.max(replica.ledSinceMs, replica.additions?.get(nodeId)?.atMs ?? 0);
    return {
      nodeId,
      from,
      records: Math.max(0, log.end - from),
      ms: row?.lagMs ?? Math.round(replica.nowMs - knownSinceMs),
    };
  });
}
