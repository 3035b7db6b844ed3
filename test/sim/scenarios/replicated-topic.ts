/** Single-partition scenarios shared by the scenario tests and the mutant tests. */

import { openClient } from '../../../client/client.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { connectClient, createCluster } from './setup.ts';

/** Starts a controller and three brokers, with one partition replicated to all three. */
export async function replicatedTopic(config: Record<string, string> = {}) {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker', 'broker']);
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(3_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  await time.complete(
    client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3, config }),
    30_000,
  );
  const leaderId = () => cluster.partitions()[0]?.state.leader;
  const leader = cluster.node(leaderId() ?? 0);
  const [follower, laggard] = cluster.brokers.filter((node) => node !== leader);
  if (leader === undefined || follower === undefined || laggard === undefined)
    throw new Error('expected a leader and two followers');

  const send = (value: string, acks: Acks) =>
    time.complete(client.producer({ acks }).send({ topic: 't', value }), 30_000);
  const read = async (): Promise<string[]> => {
    // Another client has no session token that would make the read wait.
    const other = await openClient(cluster.clientRuntime('reader'), {
      brokers: [`${leader.host}:9092`],
    });
    const values: string[] = [];
    for await (const record of other.reader({
      topic: 't',
      from: 'earliest',
      level: 'linearizable',
      follow: false,
    }))
      values.push(String(record.value));
    return values;
  };
  return {
    time,
    cluster,
    client,
    leader,
    follower,
    laggard,
    leaderId,
    send,
    readAll: () => time.complete(read(), 30_000),
  };
}

/**
 * Reads linearizably while a paused follower holds the high watermark below an acknowledged write.
 */
export async function readAfterSemiSyncWrite(): Promise<string[]> {
  const { laggard, send, readAll } = await replicatedTopic({});
  await send('first', 'all');
  laggard.pause();
  await send('second', 'semi-sync');
  return readAll();
}

/** Number of records that `moveAwayAndBack` writes at `acks=all`. */
export const movedRecordCount = 5;

/**
 * Reassigns a replica away from a broker and back while that broker receives no metadata, then
 * restarts the leader. Returns both log end offsets.
 */
export async function moveAwayAndBack() {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
  const { time, network } = world;
  for (const node of cluster.nodes) node.start();
  const [controller, leader, late] = cluster.nodes;
  if (!controller || !leader || !late) throw new Error('expected three nodes');
  const move = async (): Promise<void> => {
    await world.sleep(2_000);
    const brokers = cluster.addresses.slice(0, 1);
    const client = await openClient(cluster.clientRuntime('c'), { brokers });
    await client.admin.createTopic({ name: 't', assignment: [[leader.id, late.id]] });
    const producer = client.producer({ acks: 'all' });
    for (let sent = 0; sent < movedRecordCount; sent++)
      await producer.send({ topic: 't', value: 'v' });
    // The cut is one-way, so the broker's heartbeats still arrive.
    network.cut(controller.id, late.id);
    for (const replicas of [[leader.id], [leader.id, late.id]])
      await client.admin.reassignPartition({ topic: 't', partition: 0 }, replicas);
  };
  await time.complete(move(), 30_000);
  await time.advance(600);
  leader.kill();
  network.healAll();
  await time.advance(3_000);
  leader.start();
  await time.advance(5_000);
  const topicId = cluster.partitions()[0]?.topic.topicId ?? '';
  const ends = [leader, late].map(({ id }) => cluster.replica(id, topicId, 0)?.log.logEndOffset);
  return { ends, isWhole: cluster.isFullyReplicated };
}
