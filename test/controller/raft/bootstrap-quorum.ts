import type { Voter } from '../../../controller/raft/core/voter.ts';
import { openQuorumStore, type QuorumStore } from '../../../controller/raft/store.ts';
import { logIndex, term as makeTerm } from '../../../proto/model/offset.ts';
import type { KeyValueStore } from '../../../proto/runtime/key-value.ts';

/**
 * Bootstraps a bare Raft quorum, without cluster metadata, by writing the voter set as the first
 * entry of term 1. Does nothing to a store that is already in use.
 */
export async function bootstrapQuorum(
  keyValues: KeyValueStore,
  voters: readonly Voter[],
): Promise<QuorumStore> {
  const store = await openQuorumStore(keyValues);
  if (!store.recovery.isEmpty) return store;
  const term = makeTerm(1);
  // Sorted, so that every voter writes the same bytes.
  const sorted = [...voters].sort((a, b) => a.nodeId - b.nodeId);
  await store.persist([
    { kind: 'persist-hard-state', hard: { term, vote: undefined, damage: undefined } },
    {
      kind: 'append',
      entries: [{ index: logIndex(1), term, body: { kind: 'config', voters: sorted } }],
    },
  ]);
  return openQuorumStore(keyValues);
}
