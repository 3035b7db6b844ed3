/** Lists, makes and holds the recovery points in a cluster's bucket. */

import { adminService, type BackupStatus } from '../../proto/generated/highwater/v1/admin.ts';
import { describeBlocker } from '../../proto/model/cluster/backup-status.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { validateCount, validateOptions, withDurations } from '../validation.ts';

/** A state of the cluster that can be restored from its bucket. */
export interface RecoveryPointInfo {
  /** The point's number, which rises by one with each point. */
  readonly sequence: number;
  /** The cluster that made it, which after a takeover can be a former owner of the bucket. */
  readonly clusterId: string;
  /** The point has everything that was acknowledged before this time, in epoch milliseconds. */
  readonly startedAtMs: number;
  /** The point has nothing that was written after this time. */
  readonly completedAtMs: number;
  /** Set while the point is kept regardless of its age, such as to `an unclean election`. */
  readonly holdReason?: string | undefined;
  /** Set in a partial point, to the number of partitions whose newest changes it lacks. */
  readonly gapCount?: number | undefined;
}

/** Options for {@link BackupAdmin.create}. */
export interface CreateRecoveryPointOptions extends RequestOptions {
  /** Called every few seconds with what delays the point, such as an open transaction. */
  readonly onWaiting?: (reason: string) => void;
}

/** Manages recovery points, as `admin.backups`. Without `remote-storage`, calls fail with `INVALID_CONFIG`. */
export interface BackupAdmin {
  /** Lists the recovery points, oldest first. */
  list(options?: RequestOptions): Promise<readonly RecoveryPointInfo[]>;
  /**
   * Resolves once everything that was acknowledged before the call can be restored. That includes the
   * records of only those topics that have `remote.storage.enable`.
   *
   * @throws `DEADLINE_EXCEEDED` with what delays the point. The cluster keeps trying.
   */
  create(options?: CreateRecoveryPointOptions): Promise<RecoveryPointInfo>;
  /** Keeps a point until it is released, and with it the records that are deleted meanwhile. */
  hold(sequence: number, options?: RequestOptions): Promise<void>;
  /** Lets a held point expire, which it does at once if it is older than `backup-retention-ms`. */
  release(sequence: number, options?: RequestOptions): Promise<void>;
}

const defaultTimeoutMs = 30_000;
/** Leaves a broker time to say what delays the point. */
const minCallMs = 500;

export function createBackupAdmin(context: ClientContext): BackupAdmin {
  const { calls } = context;
  const setHold = async (
    point: number,
    release: boolean,
    options?: RequestOptions,
  ): Promise<void> => {
    const sequence = validateCount(point, 1, 'recovery point');
    await calls.call(adminService.holdRecoveryPoint, { sequence, release }, options);
  };
  return {
    list: async (options) =>
      (await calls.call(adminService.describeBackup, { topic: '' }, options)).points,
    create: (options = {}) => createPoint(context, options),
    hold: (sequence, options) => setHold(sequence, false, options),
    release: (sequence, options) => setHold(sequence, true, options),
  };
}

async function createPoint(
  { calls, runtime }: ClientContext,
  options: CreateRecoveryPointOptions,
): Promise<RecoveryPointInfo> {
  const { timeoutMs = defaultTimeoutMs } = withDurations(validateOptions(options, 'options'));
  const { onWaiting, ...limits } = options;
  const startedMs = runtime.clock.now();
  for (let waitedMs = 0; ;) {
    const { point, blocker } = await calls.call(
      adminService.createRecoveryPoint,
      { waitedMs },
      { ...limits, timeoutMs: Math.max(calls.withDistance(minCallMs), timeoutMs - waitedMs) },
    );
    if (point !== undefined) return point;
    waitedMs = Math.floor(runtime.clock.now() - startedMs);
    const reason = describeBlocker(blocker);
    if (waitedMs >= timeoutMs)
      throw new HighwaterError(
        'DEADLINE_EXCEEDED',
        `no recovery point was made within ${timeoutMs} ms: ${reason}`,
      );
    onWaiting?.(reason);
  }
}

/** What {@link Admin.health} says about the backup, given what each broker with a bucket reports. */
export function judgeBackup(reports: readonly BackupStatus[]) {
  const status = reports.find(({ isCoordinator }) => isCoordinator) ?? reports[0];
  if (status === undefined) return { problems: [], notes: [], backup: undefined };
  const { ageMs, isFailing, blocker, held, delaysErasure } = status;
  const state =
    ageMs === undefined
      ? 'This cluster has no recovery point'
      : `The newest complete recovery point is ${describeAge(ageMs)} old`;
  const cause = status.isCoordinator
    ? describeBlocker(blocker)
    : 'check that the active broker with the lowest ID has remote-storage';
  const notes = held.map(
    ({ sequence, holdReason }) =>
      `Recovery point ${sequence} is held because of ${holdReason}. When it is no longer needed, run "highwater backup release ${sequence}".`,
  );
  if (delaysErasure)
    notes.push('Deleted records stay in the bucket until the held recovery points are released.');
  return { problems: isFailing ? [`${state}: ${cause}.`] : [], notes, backup: { ageMs } };
}

/** Rounds a time span for people: 45 s, 12 min, 30 h, 9 d. */
export function describeAge(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1_000));
  if (seconds < 300) return `${seconds} s`;
  if (seconds < 3 * 3_600) return `${Math.round(seconds / 60)} min`;
  return seconds < 3 * 86_400
    ? `${Math.round(seconds / 3_600)} h`
    : `${Math.round(seconds / 86_400)} d`;
}
