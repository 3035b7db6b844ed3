/** Describes the states of a broker's logs that only an operator can end, for health and the console. */

/** One broker's counts, each with the names of some that the reader may see. */
export interface StorageFindings {
  readonly haltedReplicas: number;
  readonly haltedPartitions: readonly string[];
  readonly quarantinedLogs: number;
  readonly damagedRanges: number;
  readonly damagedOffsets: readonly string[];
}

const guide = 'docs/operations/damaged-storage.md';

/** The findings that make the cluster degraded. */
export function storageProblems(nodeId: number, findings: StorageFindings | undefined): string[] {
  if (findings === undefined) return [];
  const { haltedReplicas, haltedPartitions, damagedRanges, damagedOffsets } = findings;
  const halted = `has halted ${counted(haltedReplicas, 'replica')}${listExamples(haltedReplicas, haltedPartitions)} with committed records that the leader lacks`;
  const damaged = `has ${counted(damagedRanges, 'damaged range')} of records${listExamples(damagedRanges, damagedOffsets)} that no other replica has supplied`;
  return [...(haltedReplicas > 0 ? [halted] : []), ...(damagedRanges > 0 ? [damaged] : [])].map(
    (problem) => `Broker ${nodeId} ${problem}. See ${guide}.`,
  );
}

/** The findings that do not affect the cluster's status. */
export function storageNotes(nodeId: number, findings: StorageFindings | undefined): string[] {
  const count = findings?.quarantinedLogs ?? 0;
  if (count === 0) return [];
  return [
    `Broker ${nodeId} keeps ${counted(count, 'log')} in quarantine, for you to save or delete. See ${guide}.`,
  ];
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

function listExamples(count: number, examples: readonly string[]): string {
  const more = examples.length < count ? ' and more' : '';
  return examples.length === 0 ? '' : ` (${examples.join(', ')}${more})`;
}
