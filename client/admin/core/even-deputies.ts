/**
 * Orders the followers of the partitions that move anyway. The second replica, the deputy, leads when the first
 * is lost: each time it is the follower that is that broker's deputy least often, so that what one broker leads
 * falls to all others. No partition moves for this alone: a cluster that is even is left as it is.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { Counts, isMoved, type Layout } from './layout.ts';

export function evenDeputies({ serving, topics }: Layout): void {
  const deputiesOf = new Map<NodeId, Counts>();
  const isAway = (node: NodeId): number => (serving.includes(node) ? 0 : 1);
  const all = topics.flatMap(({ partitions }) =>
    partitions.map((partition) => ({ partition, moves: isMoved(partition) })),
  );
  // Those that stay are counted first: the others make up for them.
  all.sort((a, b) => Number(a.moves) - Number(b.moves));
  for (const { partition, moves } of all) {
    const [leader, ...followers] = partition.replicas;
    if (leader === undefined) continue;
    const deputies = deputiesOf.get(leader) ?? new Counts();
    deputiesOf.set(leader, deputies);
    if (moves) {
      followers.sort((a, b) => isAway(a) - isAway(b) || deputies.of(a) - deputies.of(b));
      partition.replicas = [leader, ...followers];
    }
    if (followers[0] !== undefined) deputies.add(followers[0], 1);
  }
}
