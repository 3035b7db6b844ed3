/** A topic replicated to every node, with a continuous writer for each partition. */

import { SteadyWriter } from '../../../tools/testing/steady-writer.ts';
import { expectReplicated } from '../../support/expect-replicated.ts';
import type { DiskCluster } from './disk-cluster.ts';

export interface ProduceWorkload {
  /** Resolves once each partition has acknowledged `count` more records. */
  waitForAcks(count: number): Promise<void>;
  /** Stops the writers and checks that every replica has all acknowledged records. */
  expectKept(): Promise<void>;
}

export const topic = 'orders';

/** Over all partitions. */
const recordsPerSecond = 400;

export async function startProduceWorkload(
  { cluster, client }: DiskCluster,
  partitions: number,
  {
    config = {},
    valueBytes = 1_000,
  }: { readonly config?: Readonly<Record<string, string>>; readonly valueBytes?: number } = {},
): Promise<ProduceWorkload> {
  const replicas = cluster.nodes.map(({ id }) => id);
  const replicationFactor = replicas.length;
  await client.admin.createTopic({ name: topic, partitions, replicationFactor, config });
  const everyMs = (1_000 * partitions) / recordsPerSecond;
  const writers = Array.from(
    { length: partitions },
    (_, partition) => new SteadyWriter(client, { topic, partition, everyMs, valueBytes }),
  );
  return {
    async waitForAcks(count) {
      await Promise.all(writers.map((writer) => writer.waitForAcks(count, 60_000)));
    },
    async expectKept() {
      await Promise.all(writers.map((writer) => writer.stop()));
      await Promise.all(
        writers.map(({ history }, partition) =>
          expectReplicated(client, { topic, partition }, { history, replicas }),
        ),
      );
    },
  };
}
