import { describe, expect, it } from 'vitest';
import { noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { type Client, openClient } from '../../../client/client.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import type { UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { startCluster } from './setup.ts';

describe('requests cancelled while no controller is reachable', { tags: 'slow' }, () => {
  async function withoutController() {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const { time } = world;
    cluster.node(1)?.kill();
    await time.advance(2_000);
    const { connector } = cluster.clientRuntime('own');
    const channel = connector.connect(cluster.addresses[0] ?? '', 'control');
    const callAndCancel = async <Request, Response>(
      method: UnaryMethod<Request, Response>,
      request: Request,
      count = 1,
    ): Promise<void> => {
      const abort = new AbortController();
      const options = { timeoutMs: 100_000, signal: abort.signal };
      const calls = Array.from({ length: count }, () => channel.unary(method, request, options));
      const ended = Promise.allSettled(calls);
      await time.advance(200);
      abort.abort();
      await time.complete(ended, 1_000);
      await time.advance(200);
    };
    return { time, cluster, client, callAndCancel };
  }

  it('are not applied when a controller returns', async () => {
    const { time, cluster, client, callAndCancel } = await withoutController();
    const topic = { name: 't', partitions: 1, replicationFactor: 1, config: new Map() };
    await callAndCancel(adminService.createTopic, {
      ...topic,
      ...{ requestId: '', assignment: [], validateOnly: false },
    });
    cluster.node(1)?.start();
    await time.advance(5_000);
    await time.complete(client.admin.createTopic({ name: 'later', assignment: [[2]] }), 30_000);
    expect(topicNamed(cluster.image, 't')).toBeUndefined();
  });

  const target = {
    topicId: noTopicId,
    topic: 'unknown',
    partition: partitionNumber(0),
    metadata: '',
  };
  const commit = { group: 'g', memberId: '', generation: 0, offsets: [target] };
  const metadataRequest = { topics: [], minRevision: revision(0), linearizable: true };

  it.each<[string, UnaryMethod<never, unknown>, unknown]>([
    ['linearizable metadata', metadataService.getMetadata as never, metadataRequest],
    ['commits to an unknown topic', groupService.commitOffsets as never, commit],
  ])('leak no timers: %s', async (_, method, request) => {
    const { time, callAndCancel } = await withoutController();
    const before = time.pendingCount;
    await callAndCancel(method, request as never, 100);
    expect(time.pendingCount - before).toBeLessThan(50);
  });

  it('do not overwrite a later offset commit', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
    const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
    const commitAt = (at: number, topics: string[], signal: AbortSignal) => {
      const position = { offset: offset(at), leaderEpoch: leaderEpoch(1) };
      const offsets = topics.map((topic) => ({ ...target, topic, position }));
      return channel.unary(
        groupService.commitOffsets,
        { ...commit, offsets },
        { timeoutMs: 9_000, signal },
      );
    };
    network.cut(nodeId(2), nodeId(1));
    const abort = new AbortController();
    const cancelled = Promise.allSettled([commitAt(1, ['t', 'unknown'], abort.signal)]);
    await time.advance(100);
    abort.abort();
    await run(cancelled);
    await run(commitAt(2, ['t'], new AbortController().signal));
    network.healAll();
    await time.advance(1_000);
    expect((await run(client.groups.describe('g'))).partitions).toMatchObject([
      { committedOffset: 2n },
    ]);
  });
});

describe('admin requests queued at a stalled controller', { tags: 'slow' }, () => {
  const plain = {
    ...adminService.createTopic.request.decode(Buffer.alloc(0)),
    name: 'large',
    validateOnly: true,
  };
  const long = { ...plain, config: new Map([['retention.ms', 'x'.repeat(1_000_000)]]) };
  const listed = {
    ...plain,
    assignment: Array.from({ length: 10_000 }, () => ({ replicas: [nodeId(2)] })),
  };

  it.each([
    ['bytes', long, 40],
    ['list entries', listed, 10],
  ])(
    'rejects requests with many %s as OVERLOADED but admits small ones',
    async (_, large, count) => {
      const { world, cluster, client } = await startCluster(['controller', 'broker'], 3_000);
      const { time } = world;
      const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
      const send = (request: typeof plain): Promise<string> =>
        channel.unary(adminService.createTopic, request, { timeoutMs: 30_000 }).then(
          () => 'done',
          ({ code }: HighwaterError) => code,
        );
      cluster.nodes[0]?.slowDown(3_000);
      const stalled = client.admin.createTopic({ name: 't', assignment: [[2]] });
      const responses: Promise<string>[] = [];
      for (let sent = 0; sent < count; sent++) {
        await time.advance(20);
        responses.push(send(large));
      }
      await time.advance(20);
      const small = send(plain);
      cluster.nodes[0]?.slowDown(0);
      const codes = await time.complete(Promise.all(responses), 30_000);
      expect(codes[0]).not.toBe('OVERLOADED');
      expect(codes.at(-1)).toBe('OVERLOADED');
      expect(await time.complete(small, 30_000)).not.toBe('OVERLOADED');
      await time.complete(stalled, 30_000);
      expect(await time.complete(send(large), 30_000)).not.toBe('OVERLOADED');
    },
  );
});

describe('an admin request that arrives after its own retry', { tags: 'slow' }, () => {
  /**
   * Holds up `first` between broker and controller until both its retry and `next` have completed.
   */
  async function overtaken(first: Change, next: Change) {
    const { world, cluster } = await startCluster(['broker', 'broker', 'controller'], 3_000);
    const { time, network } = world;
    const brokers = cluster.addresses.slice(0, 1);
    const client = await time.complete(openClient(cluster.clientRuntime('near'), { brokers }), 500);
    network.cut(nodeId(1), nodeId(3));
    const pending = first(client.admin).catch((caught: unknown) => caught);
    await time.advance(10);
    cluster.rpc.disconnect('near', cluster.node(1)?.host ?? '');
    const response = await time.complete(pending, 500);
    await time.complete(next(client.admin), 500);
    network.healAll();
    await time.advance(1_000);
    return { response, cluster };
  }

  type Change = (admin: Client['admin']) => Promise<unknown>;

  it('does not delete a topic created after the deletion was rejected', async () => {
    const { response, cluster } = await overtaken(
      (admin) => admin.deleteTopic('t'),
      (admin) => admin.createTopic({ name: 't', assignment: [[2]] }),
    );
    expect(response).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'not-written' });
    expect(cluster.partitions().map(({ topic }) => topic.name)).toContain('t');
  });

  it('does not undo a later change after completing as a no-op', async () => {
    const { cluster } = await overtaken(
      (admin) => admin.drainBroker(2, { undo: true }),
      (admin) => admin.drainBroker(2),
    );
    expect(cluster.image?.brokers.get(nodeId(2))?.intent).toBe('drain');
  });
});

describe('many concurrent readers of the event journal', { tags: 'slow' }, () => {
  it('are all served, one large page at a time', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 3_000);
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2]] }), 30_000);
    for (let change = 0; change < 30; change++)
      await time.complete(client.admin.alterTopic('t', { 'retention.ms': 1e9 + change }), 30_000);
    const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
    const moments = new Set<number>();
    const readers = 50;
    for (let reader = 0; reader < readers; reader++)
      channel
        .stream(adminService.watchEvents, {
          onMessage: () => void moments.add(time.clock.now()),
          onClose: () => undefined,
        })
        .send({ fromSequence: 0, follow: false, kind: '', subject: '' });
    await time.advance(1_000);
    expect(moments.size).toBe(readers);
  });
});

describe('an invalid request whose error message exceeds the inter-node message size limit', {
  tags: 'slow',
}, () => {
  it('is rejected without disrupting the controller', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2]] }), 30_000);
    // Each of these is six characters in JSON.
    const set = new Map([['retention.ms', '\u0001'.repeat(200_000)]]);
    const request = { requestId: '', name: 't', set, reset: [] };
    const { connector } = cluster.clientRuntime('own');
    const channel = connector.connect(cluster.addresses[0] ?? '', 'control');
    const response = channel.unary(adminService.alterTopic, request, { timeoutMs: 10_000 });
    await expect(time.complete(response, 30_000)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
    await time.complete(client.admin.deleteTopic('t'), 30_000);
  });
});

describe('createTopic with ifNotExists', { tags: 'slow' }, () => {
  it('gives racing callers the same topic, leaves it unchanged and reports other errors', async () => {
    const { world, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    const create = (spec: object) =>
      client.admin.createTopic({ name: 'a.b', ifNotExists: true, ...spec });
    const [first, second] = await run(Promise.all([create({}), create({})]));
    expect([second, await run(create({ partitions: 3 }))]).toEqual([first, first]);
    expect((await run(client.admin.describeTopic('a.b'))).partitions).toHaveLength(1);
    await expect(run(create({ name: 'a_b' }))).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
    await expect(create({ ifNotExists: 'yes' })).rejects.toThrow(
      'ifNotExists "yes": expected true or false',
    );
  });
});
