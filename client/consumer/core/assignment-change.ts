/**
 * Compares the partitions that a member owns with its target assignment. A partition that was
 * assigned again in a later generation may have had another owner in between, so it is released
 * first and then reopened at its committed offset.
 */

/** Maps each partition key to the generation in which the partition was assigned. */
type AssignedGenerations = ReadonlyMap<string, number>;

interface AssignmentChange {
  readonly release: readonly string[];
  readonly take: readonly string[];
}

export function diffAssignment(
  owned: AssignedGenerations,
  assigned: AssignedGenerations,
): AssignmentChange {
  const release: string[] = [];
  const take: string[] = [];
  for (const [key, generation] of owned) if (assigned.get(key) !== generation) release.push(key);
  for (const key of assigned.keys()) if (!owned.has(key)) take.push(key);
  return { release, take };
}
