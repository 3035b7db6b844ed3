/** Measures one machine without replication as its number of shards grows. */
import { availableParallelism } from 'node:os';
import { ShardedCluster } from '../../broker/testing/sharded-cluster.ts';
import { connect } from '../../client/index.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { maxRoundBytes, pageCacheNote, warmMemory } from '../harness/page-cache.ts';
import { Rounds } from '../harness/rounds.ts';
import { LoadClient, type LoadTopic } from '../load/load-client.ts';
import { measureWriteAndRead, warmUpLoad } from '../load/load-cluster.ts';

const partitions = 8;
const valueBytes = 1024;
const load = { isKeyed: true, inFlightBytes: 16 * 1024 * 1024 };

export const shardsBench: Bench = {
  name: 'shards',
  purpose:
    'Throughput and CPU per GB of one machine with one to eight shards, without replication.',
  goals: [],
  rows: ['1', '2', '4', '8'],
  async run(context) {
    const rounds = new Rounds(context);
    for (const row of context.rows) await measure(context, rounds, Number(row));
    return { ...rounds.summarize(), parity };
  },
};

async function measure(context: BenchContext, rounds: Rounds, shards: number): Promise<void> {
  const directory = await context.freshDirectory(`shards-${shards}`);
  await using cluster = await ShardedCluster.start({ machines: 1, shards, directory });
  await using client = await connect({ brokers: cluster.brokers });
  const { brokers } = await client.admin.describeCluster();
  const processes = [
    cluster.supervisor(1),
    ...brokers.map(({ nodeId: node }) => ({ pid: cluster.pidOf(node) })),
  ];
  await using loader = new LoadClient(cluster.brokers);
  let topics = 0;
  const createTopic = async (): Promise<LoadTopic> => {
    const name = `load-${topics++}`;
    await client.admin.createTopic({ name, partitions, config: { flush: 'os' } });
    return { topic: name, partitions, valueBytes };
  };
  const round = async (): Promise<Figures> => {
    const topic = await createTopic();
    const count = Math.floor((maxRoundBytes * context.scale) / valueBytes);
    await warmMemory(directory, count * valueBytes);
    const figures = await measureWriteAndRead(processes, valueBytes, {
      write: () => loader.produce(topic, { ...load, count }),
      read: () => loader.consume(topic, count),
    });
    await client.admin.deleteTopic(topic.topic);
    return figures;
  };
  // This topic stays, so that V8 keeps its optimized code between rounds.
  const { bytes, batchBytes } = warmUpLoad(context);
  await loader.produce(await createTopic(), {
    ...load,
    batchBytes,
    count: Math.floor(bytes / valueBytes),
  });
  const contenders = { [`shards_${shards}`]: round };
  await rounds.warmUp(context.isQuick ? 2 : 5, contenders);
  await rounds.measure(context.isQuick ? 3 : 9, contenders);
}

const parity: BenchOutcome['parity'] = {
  cores: availableParallelism(),
  processes: 'the supervisor, its shards and one client, all on the same cores',
  order: 'one shard count after another, because idle shards would take CPU from the measured ones',
  page_cache: pageCacheNote,
  replicas: 1,
  flush: 'os',
  partitions,
  records: 'random bytes, 1,024 B, keyed',
  checked: 'all records are read back, and their count and checksum are verified',
  cpu: 'user and system time of the supervisor and all shards',
};
