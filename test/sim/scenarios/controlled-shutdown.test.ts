import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { createCluster, startCluster } from './setup.ts';

describe('clients of a broker that is shutting down', () => {
  /** Starts three brokers and a client that gets its metadata from the first. */
  async function setUp(assignment = [[3, 4]]) {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const [broker] = cluster.brokers as [SimNode];
    const brokers = cluster.addresses.filter((address) => address.startsWith(broker.host));
    const brokerClient = await time.complete(
      openClient(cluster.clientRuntime('f'), { brokers }),
      30_000,
    );
    await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
    return { time, cluster, client, broker, brokerClient, brokers };
  }

  it('learn of leader changes immediately', async () => {
    const { time, cluster, client, broker, brokerClient, brokers } = await setUp([
      [3, 4],
      [2, 3],
    ]);
    const producer = brokerClient.producer();
    const send = (partition: number) => producer.send({ topic: 't', partition, value: 'v' });
    await time.complete(Promise.all([send(0), send(1)]), 30_000);
    // A stream without a request keeps the broker waiting for its whole grace period.
    const channel = cluster.clientRuntime('w').connector.connect(brokers.join(), 'control');
    channel.stream(adminService.watchEvents, { onMessage() {}, onClose() {} });
    await time.advance(20);

    broker.restart();
    await time.advance(200);
    await time.complete(client.admin.electLeader({ topic: 't', partition: 0 }, { leader: 4 }), 200);
    await time.advance(100);
    await time.complete(send(0), 100);
    expect(broker.state).toBe('stopping');
  });

  it('retry admin requests promptly through another broker', async () => {
    const { time, broker, brokerClient } = await setUp();
    broker.restart();
    for (let change = 0; change < 30; change++)
      await time.complete(
        brokerClient.admin.alterTopic('t', { 'retention.ms': 1e9 + change }),
        100,
      );
  });

  it('get SHUTTING_DOWN immediately when waiting for a metadata revision', async () => {
    const { time, cluster, broker, brokers } = await setUp();
    const channel = cluster.clientRuntime('w').connector.connect(brokers.join(), 'control');
    const request = { topics: [], minRevision: revision(1_000), linearizable: false };
    const waiting = channel.unary(metadataService.getMetadata, request, { timeoutMs: 10_000 });
    const rejected = expect(waiting).rejects.toMatchObject({ code: 'SHUTTING_DOWN' });
    await time.advance(20);
    broker.restart();
    await time.complete(rejected, 300);
  });

  it('resume event streams through another broker', async () => {
    const { time, client, broker, brokerClient } = await setUp();
    const events = brokerClient.admin.events({ follow: true, subject: 'later' });
    const first = events[Symbol.asyncIterator]().next();
    await time.advance(20);
    broker.restart();
    await time.advance(200);
    await time.complete(client.admin.createTopic({ name: 'later', assignment: [[3, 4]] }), 100);
    expect((await time.complete(first, 300)).value).toMatchObject({ subject: 'later' });
  });

  it("find the broker's departure from an ISR in the history of the partition", async () => {
    const { time, client, broker } = await setUp([[3, 2]]);
    const events = client.admin.events({ follow: true, kind: 'isr-changed', subject: 't/0' });
    broker.restart();
    expect((await time.complete(events[Symbol.asyncIterator]().next(), 5_000)).value).toMatchObject(
      {
        reason: 'node 2 was fenced (controlled shutdown)',
        details: { before: '3,2', isr: '3' },
      },
    );
  });

  it('do not delay the shutdown when idle, and continue afterwards', { tags: 'slow' }, async () => {
    const { time, broker, brokerClient } = await setUp([[2, 3]]);
    const producer = brokerClient.producer();
    const send = (value: string) => producer.send({ topic: 't', value });
    const loops = [
      brokerClient.reader({ topic: 't', from: 'earliest' }),
      brokerClient.consumer({ group: 'g', topics: ['t'], from: 'earliest' }),
    ].map((source) => source[Symbol.asyncIterator]());
    const read = () =>
      Promise.all(loops.map((loop) => loop.next().then((next) => !next.done && next.value.text())));
    await time.complete(send('before'), 30_000);
    expect(await time.complete(read(), 30_000)).toEqual(['before', 'before']);

    broker.restart();
    await time.advance(500);
    expect(broker.state).toBe('up');
    await time.complete(send('behind'), 1_000);
    expect(await time.complete(read(), 30_000)).toEqual(['behind', 'behind']);
  });

  it('get a definite outcome for a write that races with the end of its stream', async () => {
    const { time, cluster, client, broker, brokerClient } = await setUp([[2, 3]]);
    // This producer's stream shares the connection and ends first.
    await time.complete(brokerClient.producer().send({ topic: 't', value: 'idle' }), 30_000);
    // Without idempotence, a write with an unknown outcome is not retried.
    const producer = brokerClient.producer({ idempotent: false });
    const send = (value: string) => producer.send({ topic: 't', value });
    await time.complete(send('before'), 30_000);
    cluster.rpc.hold('f', broker.host);
    const late = send('late');
    await time.advance(20);
    broker.restart();
    cluster.rpc.hold(broker.host, 'f');
    await time.advance(500);
    cluster.rpc.release(broker.host, 'f');
    cluster.rpc.release('f', broker.host);
    await time.complete(late, 5_000);
    expect(
      await time.complete(client.producer().send({ topic: 't', value: 'v' }), 5_000),
    ).toMatchObject({ offset: 3n });
  });
});

describe('a leader shutdown whose election outlasts a heartbeat', () => {
  async function withTopic(config: Record<string, number> = {}) {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 10_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
    const send = (acks: 'leader' | 'semi-sync') =>
      run(client.producer({ acks }).send({ topic: 't', value: 'v' }));
    const delay = (from: number, to: number, latencyMs: number) =>
      network.setDelay(nodeId(from), nodeId(to), { latencyMs, jitterMs: 0 });
    const stop = (node = 2) => cluster.node(node)?.running?.stop() ?? Promise.reject();
    const leader = () => cluster.partitions()[0]?.state.leader;
    /**
     * Queues the leader's ready report and its next heartbeat behind one slow controller commit.
     */
    const stopBehindChange = async () => {
      const stopped = stop();
      await time.runUntil(() => cluster.partitions()[0]?.state.successor === 3, 1_000);
      cluster.node(1)?.slowDown(120);
      delay(1, 3, 400);
      await run(Promise.all([client.admin.alterTopic('t', { 'retention.ms': 1e9 }), stopped]));
    };
    return { time, cluster, run, send, delay, stop, stopBehindChange, leader };
  }

  it.each([200, 700])(
    'keeps acknowledged writes when the intended leader responds %i ms after a lagging replica',
    async (lateMs) => {
      const { run, send, delay, stop } = await withTopic();
      await send('leader');
      delay(2, 4, 900);
      delay(1, 3, lateMs);
      await send('leader');
      await run(stop());
      expect((await send('leader')).offset).toBe(2n);
    },
  );

  it('completes an election that needs the log end offset of every replica', async () => {
    const { time, run, send, delay, stop, leader } = await withTopic({ 'semi.sync.replicas': 1 });
    await send('semi-sync');
    delay(1, 3, 200);
    await run(stop());
    await time.advance(3_000);
    expect(leader()).toBe(3);
  });

  it('completes the election when a third replica also shuts down', async () => {
    const { time, run, send, delay, stop, leader } = await withTopic({ 'semi.sync.replicas': 1 });
    await send('semi-sync');
    delay(1, 3, 200);
    const stopped = stop();
    await time.runUntil(() => leader() === undefined, 1_000);
    await run(Promise.all([stopped, stop(4)]));
    await time.advance(3_000);
    expect(leader()).toBe(3);
  });

  it('does not wait for an election that needs a dead broker', async () => {
    const { time, cluster, send, delay, stop, leader } = await withTopic({
      'semi.sync.replicas': 1,
    });
    await send('semi-sync');
    delay(1, 4, 200);
    const stopped = stop();
    await time.runUntil(() => leader() === undefined, 1_000);
    cluster.node(4)?.kill();
    await time.complete(stopped, 5_000);
    expect(leader()).toBeUndefined();
  });

  describe('when the heartbeat is handled in the commit that starts the election', () => {
    it('keeps acknowledged writes', async () => {
      const { send, delay, stopBehindChange } = await withTopic();
      await send('leader');
      delay(2, 4, 1_800);
      await send('leader');
      await stopBehindChange();
      expect((await send('leader')).offset).toBe(2n);
    });

    it('completes the election', async () => {
      const { time, send, stopBehindChange, leader } = await withTopic({ 'semi.sync.replicas': 1 });
      await send('semi-sync');
      await stopBehindChange();
      await time.advance(3_000);
      expect(leader()).toBe(3);
    });
  });
});

describe('controlled shutdown with drained followers', () => {
  it.each(['drain', 'remove'] as const)(
    'keeps acks=leader writes when the only follower is marked "%s"',
    async (intent) => {
      const roles = ['controller', 'broker', 'broker', 'broker'] as const;
      const { world, cluster, client } = await startCluster(roles, 2_000);
      const { time, network } = world;
      const run = <Value>(promise: Promise<Value>) => time.complete(promise, 5_000);
      await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]] }));
      const producer = client.producer({ acks: 'leader' });
      const send = () => run(producer.send({ topic: 't', value: 'v' }));
      await send();
      // Keep the removal's new replica from catching up, and make the follower lag slightly.
      network.cutBoth(nodeId(2), nodeId(4));
      network.setDelay(nodeId(2), nodeId(3), { latencyMs: 50, jitterMs: 0 });
      await run<unknown>(client.admin[`${intent}Broker`](3));
      await time.advance(500);

      await send();
      cluster.node(2)?.restart();
      await time.runUntil(() => cluster.partitions()[0]?.state.leader === 3, 1_000);
      expect((await send()).offset).toBe(2n);
    },
  );

  it.each([[[4]], [[3, 4]]])(
    'picks another new leader before timing out if the first choice is slow (drained: %j)',
    async (drained) => {
      const roles = ['controller', 'broker', 'broker', 'broker'] as const;
      const { world, cluster, client } = await startCluster(roles, 2_000);
      const { time } = world;
      const run = <Value>(promise: Promise<Value>) => time.complete(promise, 5_000);
      await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
      for (const node of drained) await run(client.admin.drainBroker(node));
      cluster.node(3)?.slowDown(2_500);
      const producer = client.producer({ acks: 'leader' });
      const write = (): void => {
        void producer.send({ topic: 't', value: 'v' });
        time.clock.after(100, write);
      };
      write();
      await time.advance(200);

      cluster.node(2)?.restart();
      const leader = () => cluster.partitions()[0]?.state.leader;
      await time.runUntil(() => leader() === 4, 3_000);
      expect(leader()).toBe(4);
    },
  );
});

describe('shutdown warnings', () => {
  it.each([
    ['logs a warning when its shutdown times out', '1', 1],
    ['logs no warning when it shuts down in time', '15000', undefined],
  ])('a broker %s', async (_, shutdownMs, warnings) => {
    const settings = { 'shutdown-ms': shutdownMs };
    const { world, cluster } = createCluster(['controller', 'broker'], { settings });
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    cluster.node(2)?.restart();
    await world.time.advance(20_000);
    expect(world.reached.get('node-stopped')).toBe(1);
    expect(world.reached.get('shutdown-timed-out')).toBe(warnings);
    expect(world.reached.get('shutdown-without-controller')).toBeUndefined();
  });

  it('a broker warns when no controller is available to transfer its leaderships', async () => {
    const { world, cluster } = createCluster(['controller', 'broker']);
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    cluster.node(1)?.kill();
    cluster.node(2)?.restart();
    await world.time.advance(20_000);
    expect(world.reached.get('shutdown-without-controller')).toBe(1);
    expect(world.reached.get('shutdown-timed-out')).toBeUndefined();
  });
});

describe('a broker stopped while persisting its new broker epoch', () => {
  it('leads again after a reboot', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const { time } = world;
    const node = cluster.node(2);
    if (node?.running === undefined) throw new Error('the broker is not running');
    const topic = { name: 't', assignment: [[2]], config: { flush: 'os' } } as const;
    await time.complete(client.admin.createTopic(topic), 30_000);
    await time.complete(client.producer().send({ topic: 't', value: 'v' }), 30_000);
    const epoch = () =>
      cluster.node(1)?.running?.controller?.image.brokers.get(node.id)?.brokerEpoch;
    const before = epoch();
    await time.complete(node.running.stop(), 30_000);
    node.kill();

    node.slowDown(100);
    node.start();
    while (epoch() === before) await time.advance(5);
    await time.advance(20); // The registration response has arrived and is being flushed.
    expect(node.running.broker?.brokerEpoch).toBeUndefined();
    await time.complete(node.running.stop(), 30_000);
    node.losePower();

    node.slowDown(0);
    node.start();
    await time.advance(2_000);
    expect(cluster.partitions()[0]?.state.leader).toBe(node.id);
  });
});

describe('stopped controllers', () => {
  it('leave no timer that would keep the process alive', async () => {
    const { world, cluster } = createCluster(['controller', 'controller', 'controller']);
    const { time } = world;
    for (const node of cluster.nodes) node.start();
    await time.advance(2_500);
    await time.complete(
      Promise.all(cluster.nodes.map(async ({ running }) => running?.stop())),
      5_000,
    );
    await time.advance(100);
    expect(time.pendingCount).toBe(0);
  });
});
