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
