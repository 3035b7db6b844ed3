import { afterEach, describe, expect, it } from 'vitest';
import { describeCluster } from '../../../../broker/api/admin/descriptions.ts';
import { hostedPartitions } from '../../../../broker/api/hosted-partitions.ts';
import type { ReplicaManager } from '../../../../broker/replication/replica-manager.ts';
import { adminService } from '../../../../proto/generated/highwater/v1/admin.ts';
import type { PartitionState } from '../../../../proto/metadata/records.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  after,
  clusterOf,
  nodes,
  registered as registration,
  state,
  topicWith,
} from '../../../proto/metadata/metadata-builders.ts';
import type { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { apiFixture, FakeMetadata } from '../api-fixture.ts';

let rpc: MemoryRpcFixture;
afterEach(() => rpc.close());

describe('topic and cluster descriptions', () => {
  it.each([
    [[1], '1'],
    [[1, 2], '2'],
  ])(
    'with replicas %j, reports the effective min.insync.replicas as %s',
    async (replicas, value) => {
      const source = new FakeMetadata();
      source.publish(after(source.image, topicWith(state(replicas))));
      rpc = apiFixture({ metadata: source });
      const channel = await rpc.start();
      const call = channel.unary(
        adminService.describeTopic,
        { name: 'orders' },
        { timeoutMs: 1_000 },
      );
      const { settings } = await rpc.time.complete(call, 1_000);
      expect(settings).toContainEqual(
        expect.objectContaining({ name: 'min.insync.replicas', value, isDefault: true }),
      );
    },
  );

  it('does not count a partition as under-replicated just because it is being reassigned', () => {
    const source = new FakeMetadata();
    const sets = { isr: [nodeId(1)], adding: [nodeId(2)], removing: [nodeId(1)] };
    source.publish(after(source.image, topicWith({ ...state([1, 2]), ...sets })));
    expect(describeCluster(source, false)).toMatchObject({
      underReplicatedPartitions: 0,
      underMinIsrPartitions: 0,
    });
  });

  it('does not report a topic as unknown before the broker has registered', async () => {
    const source = new FakeMetadata();
    const registered = { table: undefined as ReplicaManager | undefined };
    const partitions = hostedPartitions(
      nodeId(1),
      () => source.image,
      () => registered.table,
    );
    rpc = apiFixture({ metadata: source, partitions });
    const channel = await rpc.start();
    const describeOrders = () =>
      rpc.time.complete(
        channel.unary(adminService.describeTopic, { name: 'orders' }, { timeoutMs: 1_000 }),
        1_000,
      );
    await expect(describeOrders()).rejects.toMatchObject({
      code: 'LEADER_NOT_AVAILABLE',
      retriable: true,
    });
    registered.table = { find: () => undefined } as unknown as ReplicaManager;
    await expect(describeOrders()).rejects.toMatchObject({
      code: 'UNKNOWN_TOPIC',
      message: 'topic "orders" does not exist',
    });
  });

  it('suggests an election dry run for a leaderless partition', async () => {
    const leaderless = state([1, 2], { leader: undefined, electionCause: 'operator' });
    expect(await describeWait(leaderless)).toMatch(
      /^an election: cluster elect orders\/0 --dry-run/,
    );
  });

  it('says that an unclean election is needed when no replica is eligible', async () => {
    const noneEligible = state([1, 2], { leader: undefined, electionCause: 'operator', isr: [] });
    expect(await describeWait(noneEligible)).toMatch(/^an unclean election: /);
  });

  it('names the replicas that a reassignment waits for, and marks fenced ones', async () => {
    const moving = { ...state([1, 2, 3]), isr: [nodeId(1)], adding: [nodeId(2), nodeId(3)] };
    const cluster = after(clusterOf(1, 2), registration(3));
    expect(await describeWait(moving, cluster)).toBe(
      'a reassignment: broker 2, 3 (fenced) to catch up',
    );
  });

  it('names the replicas a reassignment waits for when too few are in sync for semi.sync.replicas', async () => {
    const members = nodes(1, 2, 5);
    const sets = {
      isr: members,
      removing: nodes(5),
      semiSyncMembers: members,
      semiSyncReplicas: 3,
    };
    const cluster = after(clusterOf(1, 2, 5), registration(3), registration(4));
    expect(await describeWait(state([1, 2, 3, 4, 5], sets), cluster)).toBe(
      'a reassignment: broker 3 (fenced), 4 (fenced) to catch up',
    );
  });

  async function describeWait(partition: PartitionState, cluster = clusterOf(1, 2)) {
    const source = new FakeMetadata();
    source.publish(after(cluster, topicWith(partition)));
    rpc = apiFixture({ metadata: source });
    const channel = await rpc.start();
    const call = channel.unary(
      adminService.describeTopic,
      { name: 'orders' },
      { timeoutMs: 1_000 },
    );
    const { partitions } = await rpc.time.complete(call, 1_000);
    return partitions[0]?.waitingFor;
  }
});
