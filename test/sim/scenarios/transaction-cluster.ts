/** A simulated cluster with the topics `in` and `out`, for transaction scenarios. */

import { coordinatorPartition } from '../../../broker/cluster/metadata-source.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { connectClient, createCluster } from './setup.ts';

export async function startTransactionCluster(overrides: Parameters<typeof createCluster>[1] = {}) {
  const { world, cluster } = createCluster(['controller', 'broker', 'broker', 'broker'], overrides);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  const client = await run(connectClient(cluster));
  for (const name of ['in', 'out']) await run(client.admin.createTopic({ name, partitions: 3 }));

  const leaderOf = (name: string, select: number | string) => {
    const topic = topicNamed(cluster.image, name);
    const partition =
      topic &&
      (typeof select === 'number' ? partitionNumber(select) : coordinatorPartition(select, topic));
    const node =
      partition === undefined
        ? undefined
        : cluster.node(topic?.partitions.get(partition)?.leader ?? 0);
    if (node === undefined) throw new Error(`${name} has no leader for ${select}`);
    return node;
  };
  /** The sorted values that a committed read of `out` delivers within 300 ms. */
  const output = async (): Promise<string[]> => {
    const values: string[] = [];
    const reader = client.reader({ topic: 'out', from: 'earliest', follow: true });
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
