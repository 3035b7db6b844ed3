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

/** The `restored.from` of a topic: the ID of the original, and the recovery point. */
export function restoreOrigin(source: TopicId, sequence: number): string {
  return `${source}@${sequence}`;
}

export function parseRestoreOrigin(origin: string): {
  readonly topicId: string;
  readonly sequence: number;
} {
  const [topicId = '', sequence] = origin.split('@');
  return { topicId, sequence: Number(sequence) };
}

/** The batches in one RestoreRecords request. The leader appends them within one tick. */
export const maxRestoredBatches = 1_000;
