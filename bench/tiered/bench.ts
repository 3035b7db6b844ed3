/** Measures what tiered storage costs producers, and how fast consumers read from an S3 server. */
import { setTimeout as delay } from 'node:timers/promises';
import { until } from '../../broker/testing/cluster-view.ts';
import { PartitionBucket } from '../../broker/tiering/partition-bucket.ts';
import type { Tally } from '../../client/cli/load/records.ts';
import { partitionNumber, topicId } from '../../proto/model/ids.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import { Seaweed, s3Credentials, seaweedMissing } from '../../test/support/seaweed.ts';
import type { Bench, BenchOutcome } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { Rounds } from '../harness/rounds.ts';
import type { LoadTopic } from '../load/load-client.ts';
import { checkTally, cpuSecondsOfAll, LoadCluster, warmUpLoad } from '../load/load-cluster.ts';

const valueBytes = 1024;
const MiB = 1024 * 1024;
const shape = { partitions: 3, flush: 'os', valueBytes } as const;
const goals = [
  {
    key: 'read_vs_download',
    goal: { atLeast: 0.7 },
    meaning: 'consuming from the bucket ÷ a plain download of the same objects',
  },
  {
    key: 'upload_cost',
    goal: { atMost: 0.2 },
    meaning: 'share of produce throughput per CPU second that uploading takes',
  },
];

export const tieredBench: Bench = {
  name: 'tiered',
  purpose: 'Reading from S3 relative to a plain download, and the cost of uploading.',
  goals,
  async run(context) {
    const reason = seaweedMissing;
    if (reason !== undefined)
      return {
        figures: {},
        samples: {},
        parity,
        skipped: Object.fromEntries(goals.map(({ key }) => [key, reason])),
      };
    await using server = await Seaweed.start(await context.freshDirectory('s3'));
    // The nodes inherit this process's environment.
    Object.assign(process.env, s3Credentials);
    const settings = { 'remote-storage': server.url('bench'), 'retention-check-ms': '500' };
    await using ours = await LoadCluster.start(
      await context.freshDirectory('cluster'),
      context.invalid,
      { settings },
    );
    const store = server.open('bench');
    const count = Math.floor(((context.isQuick ? 200e6 : 400e6) * context.scale) / valueBytes);
    const contenders = {
      local: () =>
        ours.withTopic(shape, async (topic) => (await produce(ours, topic, count, false)).figures),
      tiered: () =>
        ours.withTopic(shape, async (topic) => {
          const { figures, tally } = await produce(ours, topic, count, true);
          return {
            ...figures,
            ...(await consume(ours, topic, tally)),
            ...(await download(ours, topic, store)),
          };
        }),
    };
    const rounds = new Rounds(context);
    await ours.warmUp(warmUpLoad(context));
    await rounds.warmUp(1, contenders);
    await rounds.measure(context.isQuick ? 3 : 5, contenders);
    store.close();
    rounds.addRatio('read_vs_download', 'tiered_consume_MB_per_s', 'tiered_download_MB_per_s');
    rounds.addRatio('produce_vs_local', 'local_cpu_s_per_GB', 'tiered_cpu_s_per_GB');
    return { ...rounds.summarize({ upload_cost: 1 - rounds.median('produce_vs_local') }), parity };
  },
};

/** Counts CPU until the last upload. Elapsed time would include the S3 server, which shares the cores. */
async function produce(ours: LoadCluster, topic: LoadTopic, count: number, isTiered: boolean) {
  await ours.client.admin.alterTopic(topic.topic, {
    'remote.storage.enable': isTiered,
    'remote.upload.interval.ms': 1_000,
    'segment.bytes': 32 * MiB,
  });
  const cpuBefore = cpuSecondsOfAll(ours.cluster.nodes);
  const load = { count, inFlightBytes: 16 * MiB };
  const { tally, seconds, cpuSeconds } = await ours.producer.produce(topic, load);
  if (isTiered) await untilAtEnd(ours, topic, 'uploadedEnd');
  const cpu = cpuSecondsOfAll(ours.cluster.nodes) - cpuBefore + cpuSeconds;
  const bytes = count * valueBytes;
  return {
    tally,
    figures: { produce_MB_per_s: bytes / 1e6 / seconds, cpu_s_per_GB: cpu / (bytes / 1e9) },
  };
}

async function consume(ours: LoadCluster, topic: LoadTopic, written: Tally): Promise<Figures> {
  await ours.client.admin.alterTopic(topic.topic, { 'local.retention.ms': 1 });
  await untilAtEnd(ours, topic, 'localStart');
  const { tally, seconds } = await ours.consumer.consume(topic, written.records);
  checkTally(written, tally);
  return { consume_MB_per_s: (tally.records * valueBytes) / 1e6 / seconds };
}

async function download(
  { client }: LoadCluster,
  { topic }: LoadTopic,
  store: ObjectStore,
): Promise<Figures> {
  const described = await client.admin.describeTopic(topic);
  const logs = await Promise.all(
    described.partitions.map(async ({ partition }) => {
      const key = { topicId: topicId(described.topicId), partition: partitionNumber(partition) };
      const bucket = new PartitionBucket(store, key);
      const stored = await bucket.readManifest();
      const objects = stored === undefined ? [] : await bucket.objects(stored.manifest);
      return objects.map((object) => ({ key: bucket.keyOf(object, 'log'), bytes: object.bytes }));
    }),
  );
  const startedMs = performance.now();
  let bytes = 0;
  await forEachConcurrent(logs.flat(), shape.partitions, async ({ key, bytes: end }) => {
    const stored = await store.get(key, { range: { start: 0, end } });
    bytes += stored?.bytes.length ?? 0;
  });
  return { download_MB_per_s: bytes / 1e3 / (performance.now() - startedMs) };
}

/** Polls slowly, because the nodes' CPU is being measured. */
async function untilAtEnd(
  { client }: LoadCluster,
  { topic }: LoadTopic,
  position: 'uploadedEnd' | 'localStart',
): Promise<void> {
  await until(
    () => delay(250).then(() => client.admin.topicStats({ topic })),
    ([stats]) =>
      stats?.partitions.every(
        ({ remote, highWatermark }) => remote !== undefined && remote[position] === highWatermark,
      ) === true,
    `${position} has reached the high watermark`,
    60_000,
  );
}

const parity: BenchOutcome['parity'] = {
  processes: 'a producer, a consumer, three nodes and SeaweedFS, over loopback without TLS',
  replicas: 3,
  flush: 'os',
  partitions: 3,
  records: 'random bytes, 1,024 B, no key',
  produce: 'sendBatch, acks=all; CPU of the producer and the nodes until everything is uploaded',
  consume: 'single-member group, after the brokers have deleted every local record',
  download: 'one request per object, three at a time, into memory',
  checked: 'the count and fingerprints of the records read match those written',
};
