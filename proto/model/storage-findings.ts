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

/** `examples` names some of the partitions, as far as the reader may see them. */
export function describeHaltedReplicas(
  nodeId: number,
  count = 0,
  examples: readonly string[] = [],
): string[] {
  if (count === 0) return [];
  const subject = `${count} ${count === 1 ? 'replica' : 'replicas'}${listExamples(count, examples)}`;
  return [
    `Broker ${nodeId} has halted ${subject} with committed records that the leader lacks. See ${guide}.`,
  ];
}

export function describeDamagedRanges(
  nodeId: number,
  count = 0,
  examples: readonly string[] = [],
): string[] {
  if (count === 0) return [];
  const subject = `${count} damaged ${count === 1 ? 'range' : 'ranges'} of records${listExamples(count, examples)}`;
  return [`Broker ${nodeId} has ${subject} that no other replica has supplied. See ${guide}.`];
}

function listExamples(count: number, examples: readonly string[]): string {
  const more = examples.length < count ? ' and more' : '';
  return examples.length === 0 ? '' : ` (${examples.join(', ')}${more})`;
}

export function describeQuarantinedLogs(nodeId: number, count = 0): string[] {
  if (count === 0) return [];
  return [
    `Broker ${nodeId} keeps ${count} ${count === 1 ? 'log' : 'logs'} in quarantine, for you to save or delete. See ${guide}.`,
  ];
}
