import { describe, expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { coordinatorPartition } from '../../../broker/cluster/metadata-source.ts';
import { type Client, openClient } from '../../../client/client.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { startCluster } from './setup.ts';

describe('an offset commit while the groups topic has lost its followers', { tags: 'slow' }, () => {
  it('completes when they return, and the member keeps its partitions', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', partitions: 1 }), 30_000);
    await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
    const options = { group: 'g', topics: ['t'], from: 'earliest' } as const;
    const consumer = client.consumer({ ...options, sessionTimeoutMs: 4_000 });
    const record = await time.complete(nextRecord(consumer[Symbol.asyncIterator]()), 30_000);
    const topic = topicNamed(cluster.image, groupsTopic);
    const log = topic?.partitions.get(partitionNumber(coordinatorPartition('g', topic)));
    const followers = cluster.brokers.filter(({ id }) => id !== log?.leader);

    let isCommitted = false;
    for (const node of followers) node.kill();
    void consumer.commit(record).then(() => (isCommitted = true));
    await time.advance(16_000);
    expect([consumer.assignment.length, isCommitted]).toEqual([1, false]);
    for (const node of followers) node.start();
    expect(await time.runUntil(() => isCommitted, 10_000)).toBe(true);
  });

  it('fails as maybe-written when the coordinator shuts down', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
    const [connector, options] = [cluster.clientRuntime('w').connector, { timeoutMs: 30_000 }];
    const any = connector.connect(cluster.addresses[0] ?? '', 'control');
    const found = await run(any.unary(groupService.findCoordinator, { group: 'g' }, options));
    const channel = connector.connect(`${found.host}:${found.port}`, 'control');
    const followers = cluster.brokers.filter(({ id }) => id !== found.nodeId);

    for (const node of followers) node.kill();
    const target = { topicId: noTopicId, topic: 't', partition: partitionNumber(0) };
    const position = { offset: offset(7), leaderEpoch: leaderEpoch(1) };
    const offsets = [{ ...target, position, metadata: '' }];
    const commit = { group: 'g', memberId: '', generation: 0, offsets };
    const response = channel
      .unary(groupService.commitOffsets, commit, options)
      .catch((error: unknown) => error);
    await time.advance(4_000);
    cluster.node(found.nodeId)?.restart();
    const failure = await run(response);
    await time.advance(10_000);
    for (const node of followers) node.start();
    await time.advance(10_000);
    const { partitions } = await run(client.groups.describe('g'));
    expect(partitions).toMatchObject([{ committedOffset: 7n }]);
    expect(failure).toMatchObject({ code: 'NOT_COORDINATOR', outcome: 'maybe-written' });
  });
});

describe('a group request that arrives after its own retry', { tags: 'slow' }, () => {
  type Change = (groups: Client['groups']) => Promise<unknown>;

  const resetTo =
    (offset: bigint): Change =>
    (groups) =>
      groups.reset('g', { topic: 't', to: { offset } });
  const remove: Change = (groups) => groups.delete('g');

  /**
   * Fails the operator's first group change with a connection reset, while a proxy holds it until
   * `deliver`.
   */
  async function behindProxy() {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    for (const value of 'abc') await run(client.producer().send({ topic: 't', value }));

    const runtime = cluster.clientRuntime('operator');
    const proxy = cluster.clientRuntime('proxy').connector.connect('host-2:9092', 'control');
    let isHeld = false;
    const connect = (address: string, purpose: string): RpcChannel => {
      const channel = runtime.connector.connect(address, purpose);
      return {
        address,
        stream: (...args) => channel.stream(...args),
        receivedBytes: () => channel.receivedBytes(),
        close: () => channel.close(),
        unary(method, request, options) {
          if (isHeld || !/DeleteGroup|CommitOffsets/.test(method.path))
            return channel.unary(method, request, options);
          isHeld = true;
          cluster.rpc.hold('proxy', 'host-2');
          proxy.unary(method, request, { timeoutMs: options.timeoutMs }).catch(() => undefined);
          return Promise.reject(
            new HighwaterError('CONNECTION_LOST', 'reset', { outcome: 'maybe-written' }),
          );
        },
      };
    };
    const brokers = cluster.addresses;
    const operator = await run(openClient({ ...runtime, connector: { connect } }, { brokers }));
    await run(proxy.unary(groupService.findCoordinator, { group: 'g' }, { timeoutMs: 9_000 }));
    /** Delivers the held request and returns the group's final offsets. */
    const deliver = async () => {
      cluster.rpc.release('proxy', 'host-2');
      await world.time.advance(1_000);
      return (await run(client.groups.describe('g'))).partitions;
    };
    return { run, client, operator, deliver };
  }

  it.each([
    ['does not delete the recreated group', resetTo(1n), remove],
    ['does not delete a group that did not exist at first', undefined, remove],
    ['does not undo a later offset reset', undefined, resetTo(1n)],
  ])('%s', async (_, before, late) => {
    const { run, client, operator, deliver } = await behindProxy();
    await run(before?.(client.groups) ?? Promise.resolve());
    await run(late(operator.groups));
    await run(resetTo(2n)(operator.groups));
    expect(await deliver()).toMatchObject([{ committedOffset: 2n }]);
  });

  it("does not undo the member's next commit", async () => {
    const { run, client, operator, deliver } = await behindProxy();
    await run(resetTo(0n)(client.groups));
    const consumer = operator.consumer({ group: 'g', topics: ['t'] });
    const records = consumer[Symbol.asyncIterator]();
    for (const _ of 'ab') await run(consumer.commit(await run(nextRecord(records))));
    expect(await deliver()).toMatchObject([{ committedOffset: 2n }]);
  });
});

describe('a deposed coordinator that only clients can reach', { tags: 'slow' }, () => {
  const options = { group: 'g', topics: ['t'], instanceId: 'i', from: 'earliest' } as const;

  /** Isolates the coordinator while it remembers one static member, which has closed. */
  async function withDeposed() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    const first = client.consumer(options);
    void first.run(() => undefined);
    await time.runUntil(() => first.assignment.length > 0, 10_000);
    await run(first.close());
    const deposed = cluster
      .partitions()
      .find(
        ({ topic, state }) =>
          topic.name === groupsTopic && state.partition === coordinatorPartition('g', topic),
      )?.state.leader;
    if (deposed === undefined) throw new Error('expected a group');
    for (const { id } of cluster.nodes) if (id !== deposed) network.cutBoth(id, deposed);
    await time.advance(3_000);
    return { time, network, cluster, client, run, deposed };
  }

  it('does not fence a static member in favour of its previous instance', async () => {
    const { time, network, cluster, client, run, deposed } = await withDeposed();
    const second = client.consumer(options);
    const next = nextRecord(second[Symbol.asyncIterator]());
    await time.runUntil(() => second.assignment.length > 0, 30_000);

    const others = cluster.brokers.filter(({ id }) => id !== deposed);
    for (const node of others) node.kill();
    await time.advance(2_000);
    for (const node of others) node.start();
    network.healAll();
    await run(client.producer().send({ topic: 't', value: 'v' }));
    expect((await run(next)).text()).toBe('v');
  });

  it('rejects a group deletion with a retriable error instead of trusting its stale member list', async () => {
    const { cluster, run, deposed } = await withDeposed();
    const channel = cluster.clientRuntime('w').connector.connect(`host-${deposed}:9092`, 'control');
    const response = channel.unary(groupService.deleteGroup, { group: 'g' }, { timeoutMs: 20_000 });
    expect(await run(rejection(response))).toMatchObject({ retriable: true });
  });
});

describe('an unclean election of the groups topic', { tags: 'slow' }, () => {
  /** Restarts a static member while the survivor is down, then loses the other brokers. */
  async function setUp() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const [survivor, ...lost] = cluster.brokers;
    if (survivor === undefined) throw new Error('expected three brokers');
    await run(client.admin.createTopic({ name: 't', assignment: [[survivor.id]] }));
    const join = () => client.consumer({ group: 'g', topics: ['t'], instanceId: 'i' });
    const first = join();
    void first.run(() => undefined);
    await time.runUntil(() => first.assignment.length > 0, 10_000);
    await run(first.close());
    survivor.kill();
    await time.advance(3_000);
    const next = nextRecord(join()[Symbol.asyncIterator]());
    await time.advance(3_000);
    for (const node of lost) node.loseDisk();
    survivor.start();
    await time.advance(4_000);
    return { time, cluster, client, run, lost, next };
  }

  it('does not fence a static member in favour of its previous instance', async () => {
    const { time, cluster, client, run, lost, next } = await setUp();
    for (const { topic, state } of cluster.partitions()) {
      const target = { topic: topic.name, partition: state.partition };
      if (state.leader === undefined)
        await run(client.admin.electLeader(target, { unclean: true }));
    }
    for (const node of lost) node.start();
    await run(client.producer().send({ topic: 't', value: 'v' }));
    expect((await run(next)).text()).toBe('v');
    await time.advance(20_000);
    expect((await run(client.groups.describe('g'))).members).toMatchObject([{ instanceId: 'i' }]);
  });
});

describe('a group deletion retried before it is committed', { tags: 'slow' }, () => {
  it('stays in effect after a coordinator failover', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
    const log = cluster
      .partitions()
      .find(
        ({ topic, state }) =>
          topic.name === groupsTopic && state.partition === coordinatorPartition('g', topic),
      );
    const coordinator = cluster.node(log?.state.leader ?? 0);
    if (coordinator === undefined) throw new Error('expected a group');

    for (const { id } of cluster.nodes)
      if (id !== coordinator.id) network.cutBoth(id, coordinator.id);
    const deleted = client.groups.delete('g');
    await time.advance(50);
    cluster.rpc.disconnect('c', coordinator.host);
    await time.advance(500);
    coordinator.kill();
    await run(deleted);
    await time.advance(3_000);
    expect(await run(client.groups.list())).toEqual([]);
  });
});

describe('listing groups while coordinators change', { tags: 'slow' }, () => {
  it('returns every group', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    for (const group of 'abcdefgh')
      await run(client.groups.reset(group, { topic: 't', to: 'earliest' }));

    for (const late of [2, 4])
      network.setDelay(nodeId(1), nodeId(late), { latencyMs: 30, jitterMs: 0 });
    void client.admin.drainBroker(3);
    const lists = [];
    for (let sent = 0; sent < 30; sent++) {
      lists.push(client.groups.list());
      await time.advance(2);
    }
    const counts = (await run(Promise.all(lists))).map(({ length }) => length);
    expect(new Set(counts)).toEqual(new Set([8]));
  });
});
