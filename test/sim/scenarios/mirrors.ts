/** Mirrors under faults, which the tests and the mutants share. Each throws if its rule is broken. */
import { deepStrictEqual, equal, match, ok, rejects } from 'node:assert/strict';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { TopicConfig } from '../../../proto/model/settings/topic-config.ts';
import { forcePromotion, promote } from '../../../tools/mirror/promotion.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { MirrorScene, type Side } from './mirror-scene.ts';

const threeNodes: ClusterSwarm['roles'] = [
  'broker,controller',
  'broker,controller',
  'broker,controller',
];
export const compacted = { 'cleanup.policy': 'compact', 'max.compaction.lag.ms': 500 } as const;

/** Two mirrors copy at once, while they and the nodes of both clusters are killed at random. */
export function expectSameRecordsUnderFaults(seed: number): Promise<void> {
  const script = async (scene: MirrorScene): Promise<void> => {
    const { source, target, world } = scene;
    const random = world.random.fork('faults');
    await source.create('orders', {}, 2);
    await source.create('prices', compacted);
    await source.client
      .producer()
      .sendBatch(['a', 'b', 'c'].map((value) => ({ topic: 'orders', partition: 0, value })));
    await source.admin.deleteRecords({ topic: 'orders', partition: 0, before: 2n });
    const isOver = new AbortController();
    const writing = writeUntil(scene, isOver.signal);
    const mirrors = [scene.startMirror(), scene.startMirror()];
    for (let round = 0; round < 4; round++) {
      const node = [source, target][random.below(2)]?.cluster.node(1 + random.below(3));
      await world.sleep(random.below(500));
      node?.kill();
      await world.sleep(random.below(1_500));
      mirrors.shift()?.kill();
      mirrors.push(scene.startMirror());
      node?.start();
      await world.sleep(1_000);
    }
    isOver.abort();
    await writing;
    await source.client.groups.reset('billing', { topic: 'orders', to: 'latest' });
    await scene.until(
      'it is promoted',
      async () => (await promote(scene.clusters, 300)).topics.length === 2,
    );
    const orders = await source.read('orders', true);
    ok(orders.length > 10 && !orders.join().includes('aborted'));
    deepStrictEqual(await target.read('orders', true), orders);
    deepStrictEqual(await latestValues(target), await latestValues(source));
    deepStrictEqual(await target.committed('billing'), await source.committed('billing'));
    deepStrictEqual(await scene.verify(), []);
    for (const { ended } of mirrors) ok(await ended);
  };
  return MirrorScene.play(script, { seed, source: threeNodes, target: threeNodes });
}

async function writeUntil({ source, world }: MirrorScene, signal: AbortSignal): Promise<void> {
  const random = world.random.fork('writes');
  const [plain, transactional] = [
    source.client.producer(),
    source.client.producer({ transactionalId: 't' }),
  ];
  for (let count = 0; !signal.aborted; count++) {
    const isAborted = random.below(3) === 0;
    const write = {
      topic: 'orders',
      partition: random.below(2),
      value: `${isAborted ? 'aborted' : 'committed'} ${count}`,
    };
    const transaction = transactional.transaction(async (open) => {
      await open.send(write);
      await plain.send({ ...write, value: `plain ${count}` });
      if (isAborted) throw new Error('abort');
    });
    await transaction.catch(() => undefined);
    await plain.send({
      topic: 'prices',
      key: `key${random.below(4)}`,
      value: random.below(4) === 0 ? null : `${count}`,
    });
    await world.sleep(50);
  }
}

async function latestValues({ client }: Side): Promise<Map<string, string>> {
  const latest = new Map<string, string>();
  for await (const record of client.reader({ topic: 'prices', from: 'earliest', follow: false }))
    latest.set(String(record.key), `${record.offset} ${String(record.value)}`);
  return latest;
}

export function expectAbortsLeftOut(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    await scene.source.create('orders');
    const producer = scene.source.client.producer({ transactionalId: 't' });
    for (const value of ['first', 'aborted', 'last'])
      await producer
        .transaction(async (transaction) => {
          await transaction.send({ topic: 'orders', value });
          if (value === 'aborted') throw new Error('abort');
        })
        .catch(() => undefined);
    await scene.world.sleep(200);
    await scene.copyAll();
    deepStrictEqual(await scene.target.read('orders'), ['0@0 null=first', '0@4 null=last']);
  });
}

/** The source loses copied records in an unclean election, and has grown past them when the mirror looks. */
export function expectTruncationStops(config: TopicConfig, isWatched: boolean): Promise<void> {
  const script = async (scene: MirrorScene): Promise<void> => {
    const { source, target } = scene;
    await source.admin.createTopic({
      name: 'orders',
      assignment: [[2, 3]],
      config: { ...config, 'min.insync.replicas': 1 },
    });
    await source.send('orders', 'kept');
    source.cluster.node(3)?.kill();
    await source.send('orders', 'lost');
    const first = scene.startMirror();
    await scene.untilCaughtUp();
    if (!isWatched) first.kill();
    source.cluster.node(2)?.kill();
    source.cluster.node(3)?.start();
    await scene.world.sleep(3_000);
    await source.admin.electLeader({ topic: 'orders', partition: 0 }, { unclean: true });
    await source.send('orders', 'x', 'y');
    match(
      await scene.findProblems(),
      /orders\/0 is stopped, because the source was truncated.* offset 1/,
    );
    await scene.world.sleep(11_000);
    deepStrictEqual(await target.read('orders'), ['0@0 kept=kept', '0@1 lost=lost']);
    match((await scene.verify()).join(), /different records at offset 1/);
    match((await promote(scene.clusters, 0)).blockers.join(), /truncated/);
  };
  return MirrorScene.play(script, { source: ['controller', 'broker', 'broker'] });
}

/** As Kafka Streams does with a repartition topic, the source deletes records while the mirror is away. */
export function expectDeletedPrefixPassed(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    for (const topic of ['orders', 'purged', 'empty']) await source.create(topic);
    for (const topic of ['orders', 'purged']) await source.send(topic, 'a');
    await scene.copyAll();
    for (const topic of ['orders', 'purged', 'empty']) await source.send(topic, 'b', 'c');
    await source.admin.deleteRecords({ topic: 'orders', partition: 0, before: 2n });
    await source.admin.deleteRecords({ topic: 'purged', partition: 0, before: 3n });
    await source.admin.deleteRecords({ topic: 'empty', partition: 0, before: 1n });
    await source.commit('billing', 'purged', 3n);
    const { mirror } = scene.startMirror();
    await scene.untilCaughtUp();
    await scene.untilCommitted('billing', 3);
    deepStrictEqual([mirror.problems, mirror.missedOffsets], [[], 1 + 2 + 1]);
    match(scene.warnings.join(), /deleted records of topic "orders" before they were copied/);
    const { warnings } = await promote(scene.clusters, 0);
    match(warnings.join(), /"orders" starts where its source does, which has deleted 2 of/);
    for (const topic of ['orders', 'purged', 'empty'])
      deepStrictEqual(await target.read(topic), await source.read(topic));
  });
}

export function expectOtherTopicsUntouched(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    await source.create('orders');
    const { mirror } = scene.startMirror();
    await scene.untilCaughtUp();
    await target.create('taken');
    await source.admin.deleteTopic('orders');
    for (const topic of ['orders', 'taken']) {
      await source.create(topic);
      await source.send(topic, 'new');
    }
    await scene.world.sleep(2_000);
    match(mirror.problems.join(), /"orders" .* was recreated.*"taken" .* never overwritten/);
    deepStrictEqual([await target.read('orders'), await target.read('taken')], [[], []]);
  });
}

/** The source is lost while the output of a committed input has not been copied. */
export function expectForcedPromotionSkipsNothing(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target, world } = scene;
    for (const topic of ['orders', 'invoices']) await source.create(topic);
    await source.send('orders', 'a', 'b');
    await source.commit('billing', 'orders', 1n);
    scene.startMirror({ bytesPerSecond: 10_000 });
    await scene.untilCommitted('billing', 1);
    await source.send('invoices', 'x'.repeat(100_000));
    await world.sleep(500);
    await source.send('invoices', 'for b');
    await source.commit('billing', 'orders', 2n);
    await world.sleep(3_000);
    const { omissions } = await forcePromotion(scene.clusters, true);
    match(omissions.join(), /invoices\/0 lacks offsets 1 to 1/);
    deepStrictEqual(await target.committed('billing'), [1]);
  });
}

export function expectPromotionWaitsForQuiet(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target, world, clusters } = scene;
    const blockers = async (during?: () => Promise<void>): Promise<string> => {
      const [result] = await Promise.all([promote(clusters, 1_500), world.sleep(300).then(during)]);
      return result.blockers.join();
    };
    await source.create('orders');
    await scene.copyAll();
    await source.send('orders', 'a');
    match(await blockers(), /orders\/0 lacks offsets 0 to 0/);
    scene.startMirror();
    match(await blockers(() => source.send('orders', 'b')), /still being written/);
    match(await blockers(() => source.commit('billing', 'orders', 1n)), /still committing/);
    await source.client.producer().transaction(async (transaction) => {
      await transaction.send({ topic: 'orders', value: 'c' });
      match(await blockers(), /open transaction at offset 2/);
    });
    const member = source.client.consumer({
      group: 'audit',
      topics: ['orders'],
      autoCommit: false,
    });
    member.run(() => undefined).catch(() => undefined);
    await world.sleep(500);
    match(await blockers(), /group "audit" has members on the source/);
    await rejects(target.send('orders', 'early'), /is a mirror/);
    await member.close();
    equal(await blockers(), '');
    equal((await target.client.producer().send({ topic: 'orders', value: 'new' })).offset, 4n);
  });
}

/** The last offsets are copied by the promotion, and a mirror that wakes up later changes nothing. */
export function expectLateMirrorFenced(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target, clusters } = scene;
    await source.create('orders');
    await source.send('orders', 'a', 'b');
    await scene.copyAll();
    await source.commit('billing', 'orders', 2n);
    await rejects(
      target.admin.deleteRecords({ topic: 'orders', partition: 0, before: 1n }),
      /is a mirror/,
    );
    await promote(clusters, 0);
    const [{ topicId } = { topicId: undefined }] = await clusters.localTopics();
    ok(topicId !== undefined);
    const key = { topic: 'orders', topicId, partition: partitionNumber(0) };
    const stale = { ...key, offset: offset(1), leaderEpoch: leaderEpoch(0), metadata: '' };
    await rejects(clusters.writer.commitOffsets('billing', [stale], 'copying'), {
      code: 'GUARD_REQUIRED',
    });
    await rejects(clusters.writer.deleteRecords(key, offset(1), 'copying'), {
      code: 'GUARD_REQUIRED',
    });
    await rejects(clusters.writer.append(key, Buffer.alloc(0)), /not being restored or mirrored/);
    deepStrictEqual(
      [await target.committed('billing'), (await target.read('orders')).length],
      [[2], 2],
    );
  });
}

/** A group follows a reset on the source, until its consumers have come to the mirror. */
export function expectMovedGroupKeepsOffsets(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target } = scene;
    await source.create('orders');
    await source.send('orders', 'a', 'b', 'c');
    scene.startMirror();
    for (const position of [2, 1]) {
      await source.commit('billing', 'orders', BigInt(position));
      await scene.untilCommitted('billing', position);
    }
    const consumer = target.client.consumer({
      group: 'billing',
      topics: ['orders'],
      autoCommit: false,
    });
    for await (const record of consumer)
      if (record.offset === 2n) {
        await consumer.commit(record);
        break;
      }
    await consumer.close();
    await scene.world.sleep(2_000);
    match((await promote(scene.clusters, 0)).warnings.join(), /"billing" has already read further/);
    deepStrictEqual(await target.committed('billing'), [3]);
  });
}

/** Retention on the mirror would delete records that a group has yet to read on the source. */
export function expectSourceDecidesRetention(): Promise<void> {
  return MirrorScene.play(async (scene) => {
    const { source, target, world } = scene;
    await source.create('orders');
    await source.send('orders', 'a', 'b');
    scene.startMirror({ overrides: new Map([['retention.ms', '1']]) });
    await world.sleep(2_000);
    equal((await target.read('orders')).length, 2);
    await source.admin.deleteRecords({ topic: 'orders', partition: 0, before: 1n });
    await scene.untilCaughtUp();
    deepStrictEqual(await target.read('orders'), ['0@1 b=b']);
    await promote(scene.clusters, 0);
    await scene.until('retention applies', async () => (await target.read('orders')).length === 0);
  });
}
