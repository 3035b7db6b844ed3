/** Measures a client that writes and reads through one distant broker. */
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { connect } from '../../client/index.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { Rounds } from '../harness/rounds.ts';
import { LoadClient } from '../load/load-client.ts';
import { measureWriteAndRead } from '../load/load-cluster.ts';

const partitionsByRow: Readonly<Record<string, number>> = { one_partition: 1, six_partitions: 6 };
const valueBytes = 1024;
const roundBytes = 400e6;
const inFlightBytes = 32 * 1024 * 1024;

export const distanceBench: Bench = {
  name: 'distance',
  purpose: 'Throughput of one producer and one consumer, 80 ms from their broker.',
  rows: Object.keys(partitionsByRow),
  goals: Object.keys(partitionsByRow).flatMap((row) =>
    ['produce', 'consume'].map((side) => ({
      key: `${row}_${side}_MB_per_s`,
      goal: { atLeast: 40 },
      meaning: 'including the time that windows need to grow',
    })),
  ),
  run: measure,
};

async function measure(context: BenchContext): Promise<BenchOutcome> {
  const directory = await context.freshDirectory('distance');
  const cluster = await ProcessCluster.start({ nodes: 1, directory, network: 'remote-client' });
  try {
    await using hw = await connect({ brokers: cluster.brokers });
    await using load = new LoadClient(cluster.brokers);
    const count = Math.floor((roundBytes * context.scale) / valueBytes);
    let topicCount = 0;
    const runRound = async (partitions = 1) => {
      const topic = { topic: `load-${topicCount++}`, partitions, valueBytes };
      await hw.admin.createTopic({ name: topic.topic, partitions, config: { flush: 'os' } });
      const figures = await measureWriteAndRead(cluster.nodes, valueBytes, {
        write: () => load.produce(topic, { count, inFlightBytes }),
        read: () => load.consume(topic, count),
      });
      await hw.admin.deleteTopic(topic.topic);
      return figures;
    };
    const rounds = new Rounds(context);
    await rounds.measure(
      context.isQuick ? 1 : 5,
      Object.fromEntries(context.rows.map((row) => [row, () => runRound(partitionsByRow[row])])),
    );
    return { ...rounds.summarize(), parity };
  } finally {
    await cluster.stop();
  }
}

const parity: BenchOutcome['parity'] = {
  network: "remote-client: the node delays the bytes itself, so TCP's own windows do not apply",
  nodes: 1,
  client: 'defaults except the producer buffer limit, which the load does not reach',
  flush: 'os',
  in_flight: '32 MiB of sendBatch calls',
  records: 'random bytes, 1,024 B, no key',
};
