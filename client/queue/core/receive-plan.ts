/**
 * Decides how many records a worker requests from each leader.
 *
 * A worker cannot know which idle leader will have the next record, so it waits at all of them and
 * may get too many. Doing the same with leaders that have a backlog would let the fastest one fill
 * every free slot and starve the others. Those leaders therefore take turns and share the demand.
 */

/** How many records a worker wants. */
export interface Demand {
  /** Those that free handlers would start at once. */
  readonly needed: number;
  readonly prefetch: number;
}

export interface LeaderState {
  /** Whether the last response was full. */
  readonly hasBacklog: boolean;
  /** The request in flight. */
  readonly requested: Demand | undefined;
}

export function totalOf({ needed, prefetch }: Demand): number {
  return needed + prefetch;
}

/** Returns the size of each request to send. List the leader that has waited longest first. */
export function planReceives<Leader extends LeaderState>(
  leaders: readonly Leader[],
  demand: Demand,
): Map<Leader, Demand> {
  const backlogged = leaders.filter(({ hasBacklog }) => hasBacklog);
  const shareOf = (unmet: number, all: number) =>
    Math.min(unmet, Math.ceil(all / backlogged.length));
  let unmet = backlogged.reduce((rest, { requested }) => subtract(rest, requested), demand);
  const plan = new Map<Leader, Demand>();
  for (const leader of leaders) {
    if (totalOf(unmet) === 0 || leader.requested !== undefined) continue;
    const request = leader.hasBacklog
      ? {
          needed: shareOf(unmet.needed, demand.needed),
          prefetch: shareOf(unmet.prefetch, demand.prefetch),
        }
      : unmet;
    if (leader.hasBacklog) unmet = subtract(unmet, request);
    plan.set(leader, request);
  }
  return plan;
}

/** Records that were requested ahead serve free handlers as well, once they arrive. */
function subtract(demand: Demand, request: Demand | undefined): Demand {
  if (request === undefined) return demand;
  const rest = Math.max(0, totalOf(demand) - totalOf(request));
  const needed = Math.min(rest, Math.max(0, demand.needed - request.needed));
  return { needed, prefetch: rest - needed };
}
