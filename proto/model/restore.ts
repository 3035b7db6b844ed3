/**
 * A topic that is being restored has a reserved `guard.lock`. It keeps producers out, admits restored
 * batches, and lets an interrupted restore recognize its own work.
 */
import type { TopicId } from './ids.ts';
import type { TopicSettings } from './topic-settings.ts';

const guardPrefix = '__restoring-';

/** The `guard.lock` of a topic while the backup of topic `source` is restored into it. */
export function restoreGuard(source: TopicId): string {
  return guardPrefix + source;
}

export function isRestoring({ guardLock }: Partial<Pick<TopicSettings, 'guardLock'>>): boolean {
  return guardLock?.startsWith(guardPrefix) === true;
}

/** Where a restored topic came from. */
export interface RestoreOrigin {
  readonly topicId: string;
  readonly sequence: number;
  /** False if the records that were uploaded after the point are restored too. */
  readonly isExact: boolean;
}

/** Formats the `restored.from` of a topic. */
export function restoreOrigin({ topicId, sequence, isExact }: RestoreOrigin): string {
  return `${topicId}@${sequence}${isExact ? '' : '+'}`;
}

export function parseRestoreOrigin(origin: string): RestoreOrigin {
  const [topicId = '', point = ''] = origin.split('@');
  return { topicId, sequence: Number.parseInt(point, 10), isExact: !point.endsWith('+') };
}

/** The batches in one RestoreRecords request. The leader appends them within one tick. */
export const maxRestoredBatches = 1_000;
