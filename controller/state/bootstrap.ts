import { encodeRecords, record } from '../../proto/metadata/records.ts';
import type { ClusterId } from '../../proto/model/ids.ts';
import { logIndex, term } from '../../proto/model/offset.ts';
import type { LogEntry } from '../raft/core/log.ts';
import type { Voter } from '../raft/core/voter.ts';
import type { QuorumStore } from '../raft/store.ts';

/**
 * Durably writes a new cluster's first two entries to an empty store: the voter set and the cluster
 * ID. Every initial voter writes identical entries before it joins, so no leader can overwrite
 * them.
 */
export async function bootstrapCluster(
  store: QuorumStore,
  cluster: ClusterId,
  voters: readonly Voter[],
): Promise<void> {
  const bootstrapTerm = term(1);
  const formed = record('clusterFormed', {
    clusterId: cluster,
    featureLevel: 1,
    voters: voters.map(({ nodeId, storageId, host, port }) => ({
      nodeId,
      storageId,
      host,
      port,
      isLearner: false,
    })),
  });
  const entries: LogEntry[] = [
    { index: logIndex(1), term: bootstrapTerm, body: { kind: 'config', voters } },
    {
      index: logIndex(2),
      term: bootstrapTerm,
      body: { kind: 'command', data: encodeRecords([formed]) },
    },
  ];
  await store.persist([
    {
      kind: 'persist-hard-state',
      hard: { term: bootstrapTerm, vote: undefined, damage: undefined },
    },
    { kind: 'append', entries },
  ]);
}
