/** What a cluster reports about its backup. */

import type { BackupBlocker } from '../../generated/highwater/v1/admin.ts';

export type {
  BackupBlocker,
  BackupStatus,
  CreateRecoveryPointResponse,
  DescribeBackupResponse,
  HoldRecoveryPointRequest,
} from '../../generated/highwater/v1/admin.ts';

/** Says what delays a recovery point, as the end of a sentence. */
export function describeBlocker(blocker: BackupBlocker | undefined): string {
  if (blocker === undefined) return 'the point is still being made';
  const { topic, partition, reason } = blocker;
  return topic === '' ? reason : `${topic}/${partition} delays it: ${reason}`;
}
