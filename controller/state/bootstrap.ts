import type { Formation } from '../../proto/generated/highwater/peer/v1/control.ts';
import { encodeChange, record } from '../../proto/metadata/records.ts';
import { logIndex, term } from '../../proto/model/offset.ts';
import type { LogEntry } from '../raft/core/log.ts';
import type { Voter } from '../raft/core/voter.ts';
import type { QuorumStore } from '../raft/store.ts';

/**
 * Durably writes a new cluster's first two entries to an empty store: the voter set, then the
 * cluster ID and feature level. Every initial voter writes identical entries before it joins, so no
 * leader can overwrite them.
 */
export async function bootstrapCluster(
  store: QuorumStore,
  { clusterId, featureLevel }: Pick<Formation, 'clusterId' | 'featureLevel'>,
  voters: readonly Voter[],
): Promise<void> {
  const bootstrapTerm = term(1);
  const formed = record('clusterFormed', {
    clusterId,
    featureLevel,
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
      body: { kind: 'command', data: encodeChange([formed]) },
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
