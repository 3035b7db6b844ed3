/**
 * The highest feature level that each voter speaks. Only brokers register theirs with the cluster; a node that is a
 * controller alone says it on its link.
 */
import type { NodeId } from '../proto/model/ids.ts';
import type { LinkEndpoint, PeerIdentity } from '../proto/runtime/link.ts';
import type { SpokenLevel } from './state/core/cluster-facts.ts';

/** Listens from here on: to be called before the first link is up. */
export function trackVoterFeatureLevels(
  endpoint: LinkEndpoint,
  own: Pick<PeerIdentity, 'nodeId' | 'featureMax'>,
  voters: () => readonly { readonly nodeId: NodeId }[],
): () => readonly SpokenLevel[] {
  const spoken = new Map([[own.nodeId, own.featureMax]]);
  endpoint.watch({
    onUp: ({ nodeId, featureMax }) => spoken.set(nodeId, featureMax),
    onDown: () => undefined,
  });
  return () => {
    const nodes = new Set([own, ...voters()].map(({ nodeId }) => nodeId));
    return [...nodes].map((nodeId) => ({ nodeId, featureMax: spoken.get(nodeId) }));
  };
}
