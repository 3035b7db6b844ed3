/** A fork of the metadata: two histories, and the nodes that are known to have each. */
import {
  describeHistory,
  emptyHistory,
  type Fork,
  type ForkSide,
  type History,
  haveForked,
} from '../../../proto/metadata/history.ts';
import { spansQuorumRecovery } from '../../../proto/metadata/quorum-recovery.ts';
import type { NodeId } from '../../../proto/model/ids.ts';

/** Adds a node to its side. Returns `fork` itself if that is not new, or if the node fits both sides. */
export function withNode(fork: Fork, node: NodeId, history: History): Fork {
  const fitting = fork.sides.filter((side) => !haveForked(historyOf(side), history));
  const equal = fitting.find((side) => historyOf(side).revision === history.revision);
  const own = fitting.length === 1 ? fitting[0] : equal;
  if (own === undefined || own.nodes.includes(node)) return fork;
  const joined = {
    nodes: [...own.nodes, node].sort((a, b) => a - b),
    history: history.revision > historyOf(own).revision ? history : own.history,
  };
  return { sides: fork.sides.map((side) => (side === own ? joined : side)) };
}

/** Whether a quorum recovery has started `history` since the fork. */
export function isEndedBy({ sides }: Fork, history: History): boolean {
  return sides.every((side) => spansQuorumRecovery(historyOf(side), history));
}

export function describeFork({ sides }: Fork): string {
  const ordered = sides.toSorted((a, b) => (a.nodes[0] ?? 0) - (b.nodes[0] ?? 0));
  const parts = ordered.map((side) => {
    const list = side.nodes.join(', ');
    const holders = side.nodes.length === 1 ? `node ${list} has` : `nodes ${list} have`;
    return `${holders} history ${describeHistory(historyOf(side))}`;
  });
  return `The metadata has forked: ${parts.join(', and ')}. Metadata changes are stopped until you choose one. See docs/operations/forked-metadata.md.`;
}

function historyOf({ history }: ForkSide): History {
  return history ?? emptyHistory;
}
