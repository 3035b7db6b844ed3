import { type Client, connect } from '../../client/index.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import { ProcessCluster, type ProcessClusterOptions } from './process-cluster.ts';

export interface ClusterFixture {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly place: TopicPartition;
}

/** Runs a test against a process cluster with a client and a single-partition topic. */
export async function withCluster(
  options: Partial<ProcessClusterOptions> & { readonly topic?: Readonly<Record<string, string>> },
  run: (fixture: ClusterFixture) => Promise<void>,
): Promise<void> {
  const { topic: config = {}, ...rest } = options;
  const cluster = await ProcessCluster.start({ nodes: 3, ...rest });
  const place = { topic: 'orders', partition: 0 };
  try {
    const client = await connect({ brokers: cluster.brokers });
    try {
      await client.admin.createTopic({
        name: place.topic,
        partitions: 1,
        replicationFactor: 3,
        config,
      });
      await run({ cluster, client, place });
    } finally {
      await client.close();
    }
  } finally {
    await cluster.stop();
  }
}
