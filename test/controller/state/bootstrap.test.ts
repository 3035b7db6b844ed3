import { describe, expect, it } from 'vitest';
import { createMember } from '../../../controller/raft/core/raft.ts';
import { openQuorumStore } from '../../../controller/raft/store.ts';
import { quorumTables } from '../../../controller/raft/store-rows.ts';
import { bootstrapCluster } from '../../../controller/state/bootstrap.ts';
import { clusterId } from '../../../proto/model/ids.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';
import { voterOf } from '../raft/scenarios/core-cluster.ts';

describe('bootstrapCluster', () => {
  it('writes a log with which the first voter campaigns almost immediately', async () => {
    const voters = [1, 2, 3].map(voterOf);
    const timing = {
      electionMs: 1_000,
      heartbeatMs: 100,
      maxAppendBytes: 1_000,
      maxInFlightBytes: 1_000,
      chunkBytes: 1_000,
      maxSnapshotBytes: 1_000,
      trailingBytes: 1_000,
    };
    const dueMs: number[] = [];
    for (const { id: self } of voters) {
      const store = await new MemoryKeyValueStorage()
        .mount()
        .open('meta', { durability: 'synced', tables: quorumTables });
      await bootstrapCluster(
        await openQuorumStore(store),
        { clusterId: clusterId(uuid(9)), featureLevel: 2 },
        voters,
      );
      const { loaded } = await openQuorumStore(store);
      dueMs.push(createMember({ self, timing, ...loaded, now: 0, random: 0.5 }).electionDueAt);
    }
    expect(dueMs).toEqual([20, 500, 500]);
  });
});
