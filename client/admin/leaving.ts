/** What a drain or a removal has still to move, read from the metadata as of the call. */
import { mayKeepLead } from '../../proto/metadata/eligibility.ts';
import type { ClientContext } from '../client-context.ts';
import { validateNodeId } from '../validation.ts';
import type { CallLimits } from './admin-calls.ts';
import type { DrainProgress, RemovalProgress } from './cluster-admin.ts';
import { fullDisks } from './full-disks.ts';
import { keptReplicas, withoutSuccessor } from './held-up.ts';
import { viewAtLeast } from './reassignments.ts';

export interface LeavingProgress extends DrainProgress, RemovalProgress {
  /** False: the node is to serve, since nobody wants it to go or somebody has ended that. */
  readonly isLeaving: boolean;
}

export async function leavingProgress(
  parts: Pick<ClientContext, 'calls' | 'metadata'>,
  node: number,
  limits?: CallLimits,
): Promise<LeavingProgress> {
  const nodeId = validateNodeId(node);
  const view = await viewAtLeast(parts, limits);
  const partitions = [...view.topicsById.values()].flatMap((topic) => topic.partitions);
  const isFenced = view.brokers.get(nodeId)?.fenced !== false;
  return {
    // Who is unregistered has gone.
    isLeaving: view.brokers.get(nodeId)?.draining !== false,
    leadersLeft: partitions.filter((one) => mayKeepLead(one, nodeId, isFenced)).length,
    withoutSuccessor: withoutSuccessor(view, nodeId),
    replicasLeft: partitions.filter(({ replicas }) => replicas.includes(nodeId)).length,
    kept: keptReplicas(view, nodeId, await fullDisks(parts.calls, view, limits)),
  };
}
