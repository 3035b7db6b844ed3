/** A broker that hears late that its replica was moved away, and back again; then its leader dies and returns. */
import type { NodeRules } from '../../../broker/main/machine.ts';
import { openClient } from '../../../client/client.ts';
import { calmCluster } from './calm-cluster.ts';

/** So many are acknowledged at `all` before the moves. */
export const records = 5;

/** Resolves to where the logs of both replicas end afterwards. */
export async function moveAwayAndBack(rules?: NodeRules) {
  const { world, cluster } = calmCluster(['controller', 'broker', 'broker'], rules);
  const { time, network } = world;
  for (const node of cluster.nodes) node.start();
  const [controller, leader, late] = cluster.nodes;
  if (!controller || !leader || !late) throw new Error('there are three nodes');
  const move = async (): Promise<void> => {
    await world.sleep(2_000);
    const brokers = cluster.addresses.slice(0, 1);
    const client = await openClient(cluster.clientRuntime('c'), { brokers });
    await client.admin.createTopic({ name: 't', assignment: [[leader.id, late.id]] });
    const producer = client.producer({ acks: 'all' });
    for (let sent = 0; sent < records; sent++) await producer.send({ topic: 't', value: 'v' });
    // Its heartbeats still arrive.
    network.cut(controller.id, late.id);
    for (const replicas of [[leader.id], [leader.id, late.id]])
      await client.admin.reassign({ topic: 't', partition: 0 }, replicas);
  };
  await time.complete(move(), 30_000);
  await time.advance(600);
  leader.kill();
  network.healAll();
  await time.advance(3_000);
  leader.start();
  await time.advance(5_000);
  const topicId = cluster.partitions()[0]?.topic.topicId ?? '';
  const ends = [leader, late].map(({ id }) => cluster.replica(id, topicId, 0)?.log.endOffset);
  return { ends, isWhole: cluster.isWhole };
}
