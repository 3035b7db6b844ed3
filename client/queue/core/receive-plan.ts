/**
 * Decides how many records a worker requests from each leader.
 *
 * A worker cannot know which idle leader will have the next record, so it waits at all of them and
 * may get too many. Doing the same with leaders that have a backlog would let the fastest one fill
 * every free slot and starve the others. Those leaders therefore take turns and share the demand.
 */

export interface LeaderState {
  /** Whether the last response was full. */
  readonly hasBacklog: boolean;
  /** The size of the request in flight, or 0 if there is none. */
  readonly requested: number;
}

/** Returns the size of each request to send. List the leader that has waited longest first. */
export function planReceives<Leader extends LeaderState>(
  leaders: readonly Leader[],
  demand: number,
): Map<Leader, number> {
  const backlogged = leaders.filter(({ hasBacklog }) => hasBacklog);
  let unmet = backlogged.reduce((rest, { requested }) => rest - requested, demand);
  const plan = new Map<Leader, number>();
  for (const leader of leaders) {
    if (unmet <= 0 || leader.requested > 0) continue;
    const count = leader.hasBacklog
      ? Math.min(unmet, Math.ceil(demand / backlogged.length))
      : unmet;
    if (leader.hasBacklog) unmet -= count;
    plan.set(leader, count);
  }
  return plan;
}
