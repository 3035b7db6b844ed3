/** Scenarios on one partition that is replicated to three brokers, with a separate controller. */

import type { NodeRules } from '../../../broker/main/machine.ts';
import { openClient } from '../../../client/client.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { calmCluster, clientOf } from './calm-cluster.ts';

export async function replicatedTopic(config: Record<string, string> = {}, rules?: NodeRules) {
  const { world, cluster } = calmCluster(['controller', 'broker', 'broker', 'broker'], rules);
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(3_000);
  const client = await time.complete(clientOf(cluster), 30_000);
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

/** Reads linearizably while a paused follower holds the high watermark below an acknowledged write. */
export async function readAfterSemiSyncWrite(rules?: NodeRules): Promise<string[]> {
  const { laggard, send, readAll } = await replicatedTopic({}, rules);
  await send('first', 'all');
  laggard.pause();
  await send('second', 'semi-sync');
  return readAll();
}
