/** A topic on every node, with a steady writer for each of its partitions. */
import { expectKept } from '../support/expect-kept.ts';
import { SteadyWriter } from '../support/steady-writer.ts';
import type { DiskStage } from './disk-stage.ts';

export interface WrittenTopic {
  /** Resolves once each partition has acknowledged so many more records. */
  acknowledges(count: number): Promise<void>;
  /** Ends the writers; every replica has what they were told. */
  expectKept(): Promise<void>;
}

export const topic = 'orders';

/** Over all partitions. */
const recordsPerSecond = 400;

export async function writtenTopic(
  { cluster, client }: DiskStage,
  partitions: number,
  {
    config = {},
    valueBytes = 1_000,
  }: { readonly config?: Readonly<Record<string, string>>; readonly valueBytes?: number } = {},
): Promise<WrittenTopic> {
  const replicas = cluster.nodes.map(({ id }) => id);
  const replicationFactor = replicas.length;
  await client.admin.createTopic({ name: topic, partitions, replicationFactor, config });
  const everyMs = (1_000 * partitions) / recordsPerSecond;
  const writers = Array.from(
    { length: partitions },
    (_, partition) => new SteadyWriter(client, { topic, partition, everyMs, valueBytes }),
  );
  return {
    async acknowledges(count) {
      await Promise.all(writers.map((writer) => writer.waitForAcks(count, 60_000)));
    },
    async expectKept() {
      await Promise.all(writers.map((writer) => writer.stop()));
      await Promise.all(
        writers.map(({ history }, partition) =>
          expectKept(client, { topic, partition }, { history, replicas }),
        ),
      );
    },
  };
}
