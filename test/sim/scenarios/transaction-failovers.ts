/**
 * Failures in the steps of a transaction that run at the same time (rules ack-after-participant-commit,
 * markers-stay-in-order and admit-only-before-markers). They run as tests, and against mutants.
 */
import { deepStrictEqual, ok } from 'node:assert';
import { offsetFetchApi } from '../../../proto/kafka/messages/groups.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { ScriptedProducer } from './scripted-producer.ts';
import { placementOf, startTransactionCluster } from './transaction-cluster.ts';

const id = 'writer';
/** Long enough for a broker to return, and for the hanging resolver to get every coordinator's answer. */
const resolverMs = 2_000;

/** Six brokers: three hold the coordinator's log, and the others hold topic `t` and lead `group`. */
async function setUp(transactionVersion: 1 | 2 = 2) {
  const scenario = await startTransactionCluster({ sessionMs: 2_000 }, 6);
  const { world, cluster, client, run, time, leaderOf } = scenario;
  await run(client.producer().transaction(() => undefined));
  await run(client.groups.reset('any', { topic: 'in', to: 'earliest' }));
  const coordinator = leaderOf(transactionsTopic, id);
  const { replicas } = placementOf(cluster, transactionsTopic, id);
  const others = cluster.brokers.map((node) => node.id).filter((node) => !replicas.includes(node));
  await run(client.admin.createTopic({ name: 't', assignment: [others] }));
  const group = Array.from({ length: 100 }, (_, index) => `group-${index}`).find((name) => {
    const placed = placementOf(cluster, groupsTopic, name);
    return others.some((node) => node === placed.leader) && !placed.isr.includes(coordinator.id);
  });
  ok(group !== undefined, 'every group shares a broker with the coordinator');
  await time.advance(500);
  const producer = new ScriptedProducer(cluster, id, transactionVersion);
  const expectReply = async (request: Promise<string>, expected = 'NONE') =>
    deepStrictEqual(await run(request), expected);
  await expectReply(producer.init());

  const cutFollowers = (topic: string, select: number | string) => {
    const { leader, replicas: all } = placementOf(cluster, topic, select);
    for (const node of all) if (leader !== undefined) world.network.cut(leader, node);
  };
  const kill = async (...nodes: SimNode[]) => {
    for (const node of nodes) node.kill();
    await time.advance(1_500);
  };
  /** Until the returned function is called, a coordinator lacks its min ISR and holds up the resolver. */
  const killWithCoordinator = async (participant: SimNode) => {
    await kill(coordinator, participant);
    return async () => {
      participant.start();
      await time.advance(resolverMs);
    };
  };
  const logEnd = (topic: string, select: number | string) => {
    const { leader = 0, partition } = placementOf(cluster, topic, select);
    const topicId = topicNamed(cluster.image, topic)?.topicId ?? '';
    return cluster.replica(leader, topicId, partition)?.logEndOffset ?? 0;
  };
  /** The group's offsets in `in`. One that is pending in a transaction is "unstable". */
  const offsets = async () => {
    const connection = await run(cluster.connectKafka(leaderOf(groupsTopic, group).id));
    const topics = [{ name: 'in', partitionIndexes: [0, 1] }];
    const request = { groupId: group, topics, requireStable: true };
    const response = await run(connection.send(offsetFetchApi, 7, request));
    return response.topics[0]?.partitions.map(({ errorCode, committedOffset }) =>
      errorCode === 0 ? committedOffset : 'unstable',
    );
  };
  /** Starts a request whose participant the coordinator adds, but cannot replicate. */
  const startUnrecorded = async (send: () => Promise<string>) => {
    cutFollowers(transactionsTopic, id);
    const reply = send().catch(() => 'disconnected');
    const early = await run(Promise.race([reply, world.sleep(200).then(() => undefined)]));
    ok(
      early === undefined,
      `rule ack-after-participant-commit: the reply "${early}" came before the participant was recorded`,
    );
    return { reply };
  };
  /** Leaves a record in `t` of which no coordinator and no leader knows the transactional ID. */
  const leaveUnrecordedWrite = async () => {
    await startUnrecorded(() => producer.write('t', 'unrecorded'));
    const recover = await killWithCoordinator(leaderOf('t', 0));
    deepStrictEqual(logEnd('t', 0), 1);
    return recover;
  };
  const expectOutput = async (rule: string, values: string[], topic = 't') => {
    const actual = await scenario.output(topic);
    deepStrictEqual(actual, values, `${rule}: read [${actual.join()}], not [${values.join()}]`);
  };
  /** Checks that committed readers get past an unrecorded write to `t`, and that no alert was raised. */
  const expectQuietAbort = async () => {
    await expectOutput('rule transactions-never-hang', ['plain']);
    ok(
      !world.reached.has('transaction-resolved'),
      'rule transactions-never-hang: a transaction was reported as hanging',
    );
  };
  return {
    ...scenario,
    ...{ coordinator, group, producer, cutFollowers, kill, killWithCoordinator, logEnd, offsets },
    ...{ startUnrecorded, leaveUnrecordedWrite, expectReply, expectOutput, expectQuietAbort },
  };
}

export const transactionFailovers = {
  async 'a write is acknowledged once the next coordinator has recorded its partition'() {
    const scene = await setUp();
    const { producer, expectReply } = scene;
    const { reply } = await scene.startUnrecorded(() => producer.write('t', 'a'));
    await scene.kill(scene.coordinator);
    await expectReply(reply);
    await expectReply(producer.end('commit'));
    await scene.expectOutput('rule ack-after-participant-commit', ['a']);
  },

  async 'offsets are acknowledged once the next coordinator has recorded their group'() {
    const scene = await setUp();
    const { producer, expectReply } = scene;
    const { reply } = await scene.startUnrecorded(() => producer.commitOffset(scene.group, 'in'));
    await scene.kill(scene.coordinator);
    await expectReply(reply);
    await expectReply(producer.end('commit'));
    await scene.time.advance(100);
    deepStrictEqual(await scene.offsets(), [1, -1]);
  },

  async 'a new leader records its partition before it acknowledges a duplicate'() {
    const { producer, run, expectReply, expectOutput, leaveUnrecordedWrite } = await setUp();
    await leaveUnrecordedWrite();
    await expectReply(producer.write('t', 'unrecorded'));
    await run(producer.end('commit'));
    await expectOutput('rule ack-after-participant-commit', ['unrecorded']);
  },

  async 'a write that is aborted while its partition is being recorded is not acknowledged'() {
    const scene = await setUp();
    const { producer, world, run } = scene;
    const recover = await scene.leaveUnrecordedWrite();
    // This coordinator has already told the hanging resolver that it does not know the write.
    scene.cutFollowers(transactionsTopic, id);
    const reply = producer.write('t', 'unrecorded');
    await recover();
    world.network.healAll();
    ok(
      (await run(reply)) !== 'NONE',
      'rule ack-after-participant-commit: an aborted write was acknowledged',
    );
    await scene.expectReply(producer.write('t', 'unrecorded'), 'UNKNOWN_PRODUCER_ID');
    await scene.expectReply(producer.end('abort'));
    await scene.expectReply(producer.write('t', 'next'));
    await scene.expectReply(producer.end('commit'));
    await scene.expectOutput('rule ack-after-participant-commit', ['next']);
  },

  async 'an unrecorded write does not take on the outcome of the next transaction'() {
    const { producer, expectReply, expectOutput, leaveUnrecordedWrite } = await setUp();
    const recover = await leaveUnrecordedWrite();
    await expectReply(producer.end('abort'));
    await expectReply(producer.addPartitions('t'));
    await expectReply(producer.end('commit'));
    await recover();
    await expectReply(producer.write('t', 'next'));
    await expectReply(producer.end('commit'));
    await expectOutput('rule markers-stay-in-order', ['next']);
  },

  async 'the next transaction adds no offsets to unrecorded ones'() {
    const scene = await setUp();
    const { producer, group, time, run, expectReply } = scene;
    await scene.startUnrecorded(() => producer.commitOffset(group, 'in', 0));
    const recover = await scene.killWithCoordinator(scene.leaderOf(groupsTopic, group));
    await expectReply(producer.end('abort'));
    const reply = await run(producer.commitOffset(group, 'in', 1));
    ok(
      reply !== 'NONE',
      'rule markers-stay-in-order: the offsets of two transactions are pending together',
    );
    await recover();
    await expectReply(producer.commitOffset(group, 'in', 1));
    await expectReply(producer.end('commit'));
    await time.advance(100);
    deepStrictEqual(await scene.offsets(), [-1, 1]);
  },

  async 'a commit whose marker is delayed holds up neither the next transaction nor its timeout'() {
    const scene = await setUp();
    const { producer, coordinator, client, world, time, run, expectReply, expectOutput } = scene;
    const { replicas } = placementOf(scene.cluster, transactionsTopic, id);
    await run(client.admin.createTopic({ name: 'near', assignment: [[...replicas]] }));
    await time.advance(500);
    await expectReply(producer.init(1_000));
    await expectReply(producer.write('t', 'a'));
    world.network.cut(coordinator.id, scene.leaderOf('t', 0).id);
    await expectReply(producer.end('commit'));
    await expectReply(producer.write('near', 'abandoned'));
    await run(client.producer().send({ topic: 'near', value: 'plain' }));
    await time.advance(1_500);
    await expectOutput('rule transactions-never-hang', ['plain'], 'near');
    const { state, partitions } = await run(client.transactions.describe(id));
    deepStrictEqual([state, ...partitions.map(({ topic }) => topic)], ['aborting', 't', 'near']);
    await scene.kill(coordinator);
    await expectOutput('rule markers-stay-in-order', ['a']);
  },

  async 'a repeated marker is not acknowledged before the first copy is replicated'() {
    const scene = await setUp();
    const { producer, time, expectReply } = scene;
    await expectReply(producer.write('t', 'a'));
    scene.cutFollowers('t', 0);
    await expectReply(producer.end('commit'));
    void producer.write('t', 'next').catch(() => undefined);
    await time.advance(100);
    deepStrictEqual(scene.logEnd('t', 0), 3);
    await scene.kill(scene.coordinator);
    await scene.kill(scene.leaderOf('t', 0));
    await scene.expectOutput('rule markers-stay-in-order', ['a']);
  },

  async 'a transaction with the same epoch waits for the markers of the previous one'() {
    const { producer, coordinator, world, run, leaderOf, expectReply } = await setUp(1);
    await expectReply(producer.addPartitions('t'));
    await expectReply(producer.write('t', 'a'));
    world.network.cut(coordinator.id, leaderOf('t', 0).id);
    await expectReply(producer.end('commit'));
    const reply = await run(producer.addPartitions('t'));
    ok(
      reply === 'CONCURRENT_TRANSACTIONS',
      'rule markers-stay-in-order: two unfinished transactions share an epoch',
    );
  },

  async "a deposed coordinator cannot admit a delayed request after its successor's marker"() {
    const scene = await setUp();
    const { producer, coordinator, group, cluster, world, time, leaderOf, expectReply } = scene;
    const [controller, participant] = [cluster.nodes[0], leaderOf(groupsTopic, group)];
    ok(controller !== undefined);
    await expectReply(producer.commitOffset(group, 'in'));
    // Neither the old coordinator nor the participant learns of the election.
    world.network.cutBoth(controller.id, coordinator.id);
    await time.advance(1_700);
    world.network.cut(controller.id, participant.id);
    await time.advance(1_000);
    ok(leaderOf(transactionsTopic, id) !== coordinator);
    const { ref } = producer;
    await expectReply(producer.end('commit'));
    await time.advance(50);
    producer.ref = ref;
    void producer.commitOffset(group, 'in', 1).catch(() => undefined);
    await time.advance(50);
    deepStrictEqual(
      await scene.offsets(),
      [1, -1],
      'rule admit-only-before-markers: offsets were accepted after their marker',
    );
  },

  async 'an unrecorded write is aborted as soon as its verification fails'() {
    const scene = await setUp();
    const { producer, cluster, time, run } = scene;
    const { reply } = await scene.startUnrecorded(() => producer.write('t', 'unrecorded'));
    await run(scene.client.producer().send({ topic: 't', value: 'plain' }));
    // The next coordinator hears from the producer before it hears from the partition's leader.
    cluster.network.cut(scene.leaderOf('t', 0).id, placementOf(cluster, transactionsTopic, id).isr);
    await scene.kill(scene.coordinator);
    await scene.expectReply(producer.end('abort'));
    await time.advance(2_000);
    cluster.network.healAll();
    ok(
      (await run(reply)) !== 'NONE',
      'rule ack-after-participant-commit: the write of an aborted transaction was acknowledged',
    );
    await scene.expectQuietAbort();
  },

  async 'a new leader aborts an unrecorded write at once'() {
    const { client, run, leaveUnrecordedWrite, expectQuietAbort } = await setUp();
    const recover = await leaveUnrecordedWrite();
    await run(client.producer().send({ topic: 't', value: 'plain' }));
    await recover();
    await expectQuietAbort();
  },
};
