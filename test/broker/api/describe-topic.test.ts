import { afterEach, expect, it } from 'vitest';
import { registerAdmin } from '../../../broker/api/admin-service.ts';
import { describeCluster } from '../../../broker/api/describe-cluster.ts';
import { hostedPartitions } from '../../../broker/main/hosted-partitions.ts';
import type { ReplicaManager } from '../../../broker/replication/replica-manager.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import {
  after,
  clusterOf,
  nodes,
  registered as registration,
  state,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { KnownMetadata } from './known-metadata.ts';

let bed: MemoryRpcFixture;
afterEach(() => bed.close());

it.each([
  [[1], '1'],
  [[1, 2], '2'],
])(
  'a topic with replicas on %j tells that min.insync.replicas is %s there',
  async (replicas, value) => {
    bed = new MemoryRpcFixture();
    const source = new KnownMetadata();
    source.take(after(source.image, topicWith(state(replicas))));
    const elsewhere = { kind: 'failed', failure: undefined as never } as const;
    registerAdmin(bed.server, {
      source,
      partitions: { find: () => elsewhere, leaderFacts: () => ({}) },
      authorizer: allowAllAuthorizer,
      forward: undefined as never,
      isDiskFull: () => false,
      clock: bed.serverClock,
    });
    const channel = await bed.start();
    const call = channel.unary(
      adminService.describeTopic,
      { name: 'orders' },
      { deadlineMs: 1_000 },
    );
    const { settings } = await bed.time.complete(call, 1_000);
    expect(settings).toContainEqual(
      expect.objectContaining({ name: 'min.insync.replicas', value, isDefault: true }),
    );
  },
);

it('a partition that moves from one broker to another lacks nothing for that', () => {
  const source = new KnownMetadata();
  const sets = { isr: [nodeId(1)], adding: [nodeId(2)], removing: [nodeId(1)] };
  source.take(after(source.image, topicWith({ ...state([1, 2]), ...sets })));
  expect(describeCluster(source, false)).toMatchObject({
    underReplicatedPartitions: 0,
    underMinIsrPartitions: 0,
  });
});

it('a broker that has just started denies no topic', async () => {
  bed = new MemoryRpcFixture();
  const source = new KnownMetadata();
  const registered = { table: undefined as ReplicaManager | undefined };
  registerAdmin(bed.server, {
    source,
    partitions: hostedPartitions(
      nodeId(1),
      () => source.image,
      () => registered.table,
    ),
    authorizer: allowAllAuthorizer,
    forward: undefined as never,
    isDiskFull: () => false,
    clock: bed.serverClock,
  });
  const channel = await bed.start();
  const describe = () =>
    bed.time.complete(
      channel.unary(adminService.describeTopic, { name: 'orders' }, { deadlineMs: 1_000 }),
      1_000,
    );
  await expect(describe()).rejects.toMatchObject({ code: 'LEADER_NOT_AVAILABLE', retriable: true });
  registered.table = { find: () => undefined } as unknown as ReplicaManager;
  await expect(describe()).rejects.toMatchObject({
    code: 'UNKNOWN_TOPIC',
    message: 'no topic "orders"',
  });
});

it('a partition without a leader tells how to see what its replicas have', async () => {
  const leaderless = state([1, 2], { leader: undefined, roundPurpose: 'operator' });
  expect(await waitOf(leaderless)).toMatch(/^an election: cluster elect orders\/0 --dry-run/);
});

it('and where no replica is eligible, that waiting alone will not give it one', async () => {
  const hopeless = state([1, 2], { leader: undefined, roundPurpose: 'operator', isr: [] });
  expect(await waitOf(hopeless)).toMatch(/^an unclean election: /);
});

it('a partition that moves tells for whom it waits, and of a broker that cannot catch up', async () => {
  const moving = { ...state([1, 2, 3]), isr: [nodeId(1)], adding: [nodeId(2), nodeId(3)] };
  const cluster = after(clusterOf(1, 2), registration(3));
  expect(await waitOf(moving, cluster)).toBe('a move: 2, 3 (fenced) to catch up');
});

it('a move that has the minimum in sync, but not k, tells for whom it waits too', async () => {
  const members = nodes(1, 2, 5);
  const sets = { isr: members, removing: nodes(5), semiSyncMembers: members, semiSyncReplicas: 3 };
  const cluster = after(clusterOf(1, 2, 5), registration(3), registration(4));
  expect(await waitOf(state([1, 2, 3, 4, 5], sets), cluster)).toBe(
    'a move: 3 (fenced), 4 (fenced) to catch up',
  );
});

async function waitOf(partition: PartitionState, cluster = clusterOf(1, 2)) {
  bed = new MemoryRpcFixture();
  const source = new KnownMetadata();
  source.take(after(cluster, topicWith(partition)));
  registerAdmin(bed.server, {
    source,
    partitions: {
      find: () => ({ kind: 'failed', failure: undefined as never }),
      leaderFacts: () => ({}),
    },
    authorizer: allowAllAuthorizer,
    forward: undefined as never,
    isDiskFull: () => false,
    clock: bed.serverClock,
  });
  const channel = await bed.start();
  const call = channel.unary(adminService.describeTopic, { name: 'orders' }, { deadlineMs: 1_000 });
  const { partitions } = await bed.time.complete(call, 1_000);
  return partitions[0]?.waitingFor;
}
