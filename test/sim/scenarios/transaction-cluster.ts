/** A simulated cluster with the topics `in` and `out`, for transaction scenarios. */

import { coordinatorPartition } from '../../../broker/cluster/metadata-source.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { connectClient, createCluster } from './setup.ts';

/** The state of a partition, selected by its number or by a key that it coordinates. */
export function placementOf(cluster: SimCluster, name: string, select: number | string) {
  const topic = topicNamed(cluster.image, name);
  const state = topic?.partitions.get(
    typeof select === 'number' ? partitionNumber(select) : coordinatorPartition(select, topic),
  );
  if (state === undefined) throw new Error(`${name} has no partition for ${select}`);
  return state;
}

export async function startTransactionCluster(
  overrides: Parameters<typeof createCluster>[1] = {},
  brokerCount = 3,
) {
  const brokers = Array.from({ length: brokerCount }, () => 'broker' as const);
  const { world, cluster } = createCluster(['controller', ...brokers], overrides);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  const client = await run(connectClient(cluster));
  for (const name of ['in', 'out']) await run(client.admin.createTopic({ name, partitions: 3 }));

  const leaderOf = (name: string, select: number | string) => {
    const node = cluster.node(placementOf(cluster, name, select).leader ?? 0);
    if (node === undefined) throw new Error(`${name} has no leader for ${select}`);
    return node;
  };
  /** The sorted values that a committed read delivers within 300 ms. */
  const output = async (topic = 'out'): Promise<string[]> => {
    const values: string[] = [];
    const reader = client.reader({ topic, from: 'earliest', follow: true });
    const reading = (async () => {
      for await (const { value } of reader) values.push(String(value));
    })();
    await world.time.advance(300);
    await run(Promise.all([reader.close(), reading]));
    return values.sort();
  };
  return { world, time: world.time, cluster, client, run, leaderOf, output };
}

export type TransactionCluster = Awaited<ReturnType<typeof startTransactionCluster>>;
