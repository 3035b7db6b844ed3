/** Our side: three node processes, a fresh topic of one partition for each round, one raw client. */

import { waitForLeader } from '../../broker/testing/cluster-view.ts';
import { type Client, connect } from '../../client/index.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import { filesGone } from '../harness/removed-files.ts';
import { warmMemory } from '../harness/warm-memory.ts';
import type { Worker } from '../harness/worker.ts';
import { logFolders } from '../load/load-cluster.ts';
import { createWholeTopic } from '../load/whole-topic.ts';
import { cpuFromNow, type PipelineResult, type PipelineRound } from '../pipeline/bare-pipeline.ts';
import type { ClientAnswer, ClientRequest } from './raw-client.ts';
import { startRawClient } from './raw-client-process.ts';

export class ClusterRounds {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly #producer: Worker<ClientRequest, ClientAnswer>;
  #rounds = 0;

  private constructor(cluster: ProcessCluster, client: Client) {
    this.cluster = cluster;
    this.client = client;
    this.#producer = startRawClient();
  }

  static async start(directory: string): Promise<ClusterRounds> {
    const cluster = await ProcessCluster.start({ nodes: 3, directory });
    const client = await connect({ brokers: cluster.brokers });
    // A topic that stays, as a cluster in use has it: with the only one the engine throws compiled code away.
    await createWholeTopic(client, { name: 'resident', partitions: 3 });
    const records = [0, 1, 2].map((partition) => ({ topic: 'resident', partition, value: '' }));
    await client.producer().sendBatch(records);
    return new ClusterRounds(cluster, client);
  }

  /** One round into a fresh topic, which is read from every replica and deleted. */
  async run({ flush, batchBytes, count }: PipelineRound): Promise<PipelineResult> {
    const { admin } = this.client;
    const topic = `round-${this.#rounds++}`;
    const { topicId } = await admin.createTopic({
      name: topic,
      partitions: 1,
      replicationFactor: 3,
      config: { flush },
    });
    const leader = await waitForLeader(this.client, { topic, partition: 0 }, 3);
    await warmMemory(this.cluster.directory, 3 * count * batchBytes);
    const followers = this.cluster.nodes.filter(({ id }) => id !== leader);
    const cpuFor = cpuFromNow(this.#producer, [this.cluster.node(leader), ...followers]);
    const job = { topicId, batchBytes, count };
    const sent = await this.#producer.ask({
      kind: 'send',
      address: this.cluster.node(leader).grpc,
      ...job,
    });
    const bytes = count * batchBytes;
    const cpu = cpuFor(bytes);
    const faults = [...sent.faults];
    for (const { grpc } of this.cluster.nodes) {
      const found = await this.#producer.ask({ kind: 'verify', address: grpc, ...job });
      faults.push(...found.faults);
      if (found.batches !== count) faults.push(`${grpc}: ${found.batches} of ${count} batches`);
    }
    await admin.deleteTopic(topic);
    await filesGone(logFolders(this.cluster), topicId);
    return {
      megabytesPerSecond: bytes / 1e6 / sent.seconds,
      ...cpu,
      faults,
    };
  }

  async close(): Promise<void> {
    await this.#producer.close();
    await this.client.close();
    await this.cluster.stop();
  }
}
