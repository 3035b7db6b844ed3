/** What a replica knows of itself and, as a leader, of its followers. */
import type { ReplicaProgress } from '../../proto/generated/highwater/v1/admin.ts';
import {
  type MeasurementDeadline,
  measureLagBytes,
  measureLargestLags,
} from '../replication/lag-measurement.ts';
import type { Partition } from '../replication/partition.ts';

/** For each replica its rows, with the bytes that followers have not stored as far as there is time to measure them. */
export async function measuredProgressOf(
  replicas: readonly (Partition | undefined)[],
  time: MeasurementDeadline,
): Promise<ReplicaProgress[][]> {
  const counted: { replica: Partition | undefined; rows: ReplicaProgress[] }[] = replicas.map(
    (replica) => ({
      replica,
      rows: replica?.progress() ?? [],
    }),
  );
  const measured = await measureLargestLags(
    counted,
    time,
    ({ rows }) =>
      Math.max(0, ...rows.slice(1).map((row) => (rows[0]?.logEnd ?? 0) - row.storedEnd)),
    async ({ replica, rows }) => ({ replica, rows: replica ? await withBytes(replica, rows) : [] }),
  );
  return measured.map(({ rows }) => rows);
}

async function withBytes(
  { log }: Partition,
  rows: readonly ReplicaProgress[],
): Promise<ReplicaProgress[]> {
  const behind = rows.filter(({ lagBytes }) => lagBytes === undefined);
  const bytes = await measureLagBytes(
    log,
    new Map(behind.map((row) => [row.nodeId, row.storedEnd])),
  );
  return rows.map((row) => ({ ...row, lagBytes: row.lagBytes ?? bytes.get(row.nodeId) }));
}
