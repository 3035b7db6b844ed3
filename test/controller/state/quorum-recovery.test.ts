import { describe, expect, it } from 'vitest';
import { openQuorumStore } from '../../../controller/raft/store.ts';
import { chunkKey, entryKey, quorumTables } from '../../../controller/raft/store-rows.ts';
import { bootstrapCluster } from '../../../controller/state/bootstrap.ts';
import {
  inspectControllerStore,
  recoverAsSoleVoter,
} from '../../../controller/state/quorum-recovery.ts';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { clusterId, nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, logIndex, term } from '../../../proto/model/offset.ts';
import type { KeyValueStore } from '../../../proto/runtime/key-value.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import {
  nodes,
  registered,
  state,
  topicWith,
  uuid,
} from '../../proto/metadata/metadata-builders.ts';
import { voterOf } from '../raft/scenarios/core-cluster.ts';

const unfenced = [1, 2, 3].map((id) =>
  record('brokerUnfenced', { nodeId: nodeId(id), brokerEpoch: brokerEpoch(3) }),
);

/** One of three voters, with three brokers and a topic. */
async function survivor(): Promise<KeyValueStore> {
  const store = await new MemoryKeyValueStorage()
    .mount()
    .open('meta', { durability: 'synced', tables: quorumTables });
  const quorum = await openQuorumStore(store);
  await bootstrapCluster(
    quorum,
    { clusterId: clusterId(uuid(9)), featureLevel: 2 },
    [1, 2, 3].map(voterOf),
  );
  const changes = [[1, 2, 3].map((id) => registered(id)), unfenced, [topicWith(state([1, 2, 3]))]];
  await (await openQuorumStore(store)).persist([
    {
      kind: 'append',
      entries: changes.map((records, at) => ({
        index: logIndex(3 + at),
        term: term(2),
        body: { kind: 'command', data: encodeRecords(records) },
      })),
    },
  ]);
  return store;
}

describe('quorum recovery', () => {
  it('inspection reports the last index, term and voters without changing the store', async () => {
    const store = await survivor();
    const summary = inspectControllerStore(store);
    expect(summary).toMatchObject({ lastIndex: 5, lastTerm: 2, damagedFrom: undefined });
    expect(summary.voters.map(({ nodeId: node }) => node)).toEqual([1, 2, 3]);
    expect(inspectControllerStore(store)).toEqual(summary);
  });

  it('inspection still reports damage after a restart has truncated the log', async () => {
    const store = await survivor();
    await store.commit([{ table: 'quorum-log', key: entryKey(5), value: Buffer.from('bad') }]);
    const damaged = inspectControllerStore(store);
    expect(damaged).toMatchObject({ lastIndex: 4, damagedFrom: 5 });
    await openQuorumStore(store);
    expect(inspectControllerStore(store)).toEqual(damaged);
  });

  it('makes the survivor the sole voter and raises the term, revision and producer IDs', async () => {
    const store = await survivor();
    const before = inspectControllerStore(store);
    await recoverAsSoleVoter(store, voterOf(1));
    const after = inspectControllerStore(store);
    expect(after.damagedFrom).toBeUndefined();
    expect(after.voters).toEqual([voterOf(1)]);
    expect(after.image.voters.map(({ nodeId: node }) => node)).toEqual([1]);
    expect(after.term).toBeGreaterThan(before.term + 1000);
    expect(after.lastIndex).toBeGreaterThan(before.lastIndex + 1_000_000);
    expect(after.image.revision).toBe(after.lastIndex);
    expect(after.image.clusterId).toBe(before.image.clusterId);
    expect(after.image.nextProducerId).toBeGreaterThan(before.image.nextProducerId + 1_000_000);
  });

  it('leaves every partition leaderless, with its former ISR as the ELR and all brokers fenced', async () => {
    const store = await survivor();
    await recoverAsSoleVoter(store, voterOf(1));
    const { topics, brokers } = inspectControllerStore(store).image;
    const partition = [...topics.values()][0]?.partitions.get(partitionNumber(0));
    expect(partition).toMatchObject({ isr: [], elr: nodes(1, 2, 3), leader: undefined });
    expect(partition?.leaderEpoch).toBeGreaterThan(1000);
    expect([...brokers.values()].map((broker) => broker.state)).toEqual([
      'fenced',
      'fenced',
      'fenced',
    ]);
  });

  it('fails with CORRUPT_LOG and changes nothing when the metadata is unreadable', async () => {
    const store = await survivor();
    await recoverAsSoleVoter(store, voterOf(1));
    const { lastIndex } = inspectControllerStore(store);
    const bad = Buffer.from('something else');
    await store.commit([{ table: 'quorum-snapshot', key: chunkKey(lastIndex, 0), value: bad }]);
    const damaged = inspectControllerStore(store);
    expect(damaged).toMatchObject({ damagedFrom: 1, image: { partitionCount: 0 } });
    await expect(recoverAsSoleVoter(store, voterOf(1))).rejects.toMatchObject({
      code: 'CORRUPT_LOG',
    });
    expect(inspectControllerStore(store)).toEqual(damaged);
  });
});
