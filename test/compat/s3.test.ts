/** Tiered storage and restore against a real S3 server. S3_TEST_MB changes the amount of data. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import kafkajs from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { type Client, connect } from '../../client/index.ts';
import { until } from '../../tools/testing/cluster-view.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { objectStoreConformance } from '../broker/tiering/object-store/object-store.conformance.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { runHighwater } from '../support/backup-commands.ts';
import { Seaweed, s3Credentials, seaweedMissing } from '../support/seaweed.ts';

const topic = 'events';
const partitions = [0, 1];
const totalBytes = Number(process.env['S3_TEST_MB'] ?? 2_000) * 1e6;
const localBytes = totalBytes / 20;
const valueBytes = 10_000;
const recordsPerPartition = totalBytes / valueBytes / partitions.length;
const recordsPerSend = 250;
const everything = partitions.map(() => recordsPerPartition);
const groupOffset = recordsPerPartition - 100;
const noise = randomBytes(totalBytes / valueBytes + valueBytes);
const waitMs = 180_000;

let server: Seaweed;
let directory: Awaited<ReturnType<typeof scratch>>;

/** Every record has its own value, which follows from its position. */
function valueAt(partition: number, offset: number): Buffer {
  const start = partition * recordsPerPartition + offset;
  return noise.subarray(start, start + valueBytes);
}

/** Checks that records arrive intact and in order, and tracks the next offset of each partition. */
function createChecker(from: number) {
  const next = partitions.map(() => from);
  return {
    next,
    /** Returns true after the last record. */
    add(partition: number, offset: number, value: Uint8Array | null): boolean {
      if (offset !== next[partition] || value === null || !valueAt(partition, offset).equals(value))
        throw new Error(
          `wrong record at ${partition}@${offset}; expected offset ${next[partition]}`,
        );
      next[partition] = offset + 1;
      return next.every((end) => end === recordsPerPartition);
    },
  };
}

async function openCluster(prefix: string) {
  const cluster = await ProcessCluster.start({
    nodes: 3,
    settings: {
      'remote-storage': server.url(prefix),
      'retention-check-ms': '1000',
      'backup-interval-ms': '1000',
    },
    environment: { ...process.env, ...s3Credentials },
  });
  const hw = await connect({ brokers: cluster.brokers, logger: false });
  // Stopping a cluster also deletes its data directories.
  return { cluster, hw, [Symbol.asyncDispose]: () => hw.close().then(() => cluster.stop()) };
}

/** Each fault overlaps a fifth of the writes. */
async function writeWithFaults(cluster: ProcessCluster, hw: Client): Promise<void> {
  const killLeader = async (partition: number): Promise<void> => {
    const described = await until(
      () => hw.admin.describeTopic(topic),
      (info) => info.partitions.every(({ isr }) => isr.length === 3),
      'all replicas are in sync',
      waitMs,
    );
    const node = cluster.node(described.partitions[partition]?.leader ?? 1);
    await node.kill('SIGKILL');
    node.start();
    await node.ready(waitMs);
  };
  const faults = [
    () => Promise.resolve(),
    () => killLeader(0),
    () => server.restart(),
    () => killLeader(1),
    () => killLeader(0),
  ];
  const producer = hw.producer();
  const share = recordsPerPartition / faults.length;
  const write = async (partition: number, from: number): Promise<void> => {
    for (let first = from; first < from + share; first += recordsPerSend)
      await producer.sendBatch(
        Array.from({ length: Math.min(recordsPerSend, from + share - first) }, (_, index) => ({
          topic,
          partition,
          value: valueAt(partition, first + index),
        })),
      );
  };
  for (const [index, fault] of faults.entries())
    await Promise.all([fault(), ...partitions.map((partition) => write(partition, index * share))]);
}

async function readNatively(
  records: AsyncIterable<{ partition: number; offset: bigint; value: Uint8Array | null }>,
  from = 0,
): Promise<number[]> {
  const checker = createChecker(from);
  for await (const { partition, offset, value } of records)
    if (checker.add(partition, Number(offset), value)) break;
  return checker.next;
}

async function readWithKafkajs(
  { brokers }: ProcessCluster,
  groupId: string,
  from = 0,
): Promise<number[]> {
  const checker = createChecker(from);
  const consumer = new kafkajs.Kafka({
    brokers: [...brokers],
    logLevel: kafkajs.logLevel.NOTHING,
  }).consumer({ groupId, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  try {
    await new Promise<void>((resolve, reject) => {
      consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
      const eachMessage: kafkajs.EachMessageHandler = async ({ partition, message }) => {
        if (checker.add(partition, Number(message.offset), message.value)) resolve();
      };
      consumer.run({ autoCommit: false, eachMessage }).catch(reject);
    });
  } finally {
    await consumer.disconnect();
  }
  return checker.next;
}

describe.skipIf(seaweedMissing)(seaweedMissing ?? 'with SeaweedFS', () => {
  beforeAll(async () => {
    directory = await scratch();
    server = await Seaweed.start(directory.root);
  }, waitMs);
  afterAll(async () => {
    await server.kill();
    await directory.dispose();
  });

  describe('S3Store', () => {
    objectStoreConformance(() => server.open('contract'));

    it('reports a wrong secret as a denial', async () => {
      const store = server.open('contract', { ...s3Credentials, AWS_SECRET_ACCESS_KEY: 'wrong' });
      await expect(store.get('a')).rejects.toMatchObject({ kind: 'denied' });
    });

    it('finds credentials through the AWS provider chain', async () => {
      const path = join(directory.root, 'credentials');
      const lines = Object.entries(s3Credentials).map(
        ([name, value]) => `${name.toLowerCase()}=${value}`,
      );
      await writeFile(path, ['[highwater]', ...lines].join('\n'));
      vi.stubEnv('AWS_SHARED_CREDENTIALS_FILE', path);
      vi.stubEnv('AWS_PROFILE', 'highwater');
      onTestFinished(() => void vi.unstubAllEnvs());
      expect(await server.open('contract', {}).put('chain', [Buffer.from('a')])).toBeDefined();
    });
  });

  it('serves both protocols from the bucket, after leaders and the S3 server were killed during writes', async () => {
    await using running = await openCluster('prod');
    const { cluster, hw } = running;
    const config = {
      'remote.storage.enable': 'true',
      'remote.upload.interval.ms': 2_000,
      'local.retention.bytes': localBytes / partitions.length,
      'segment.bytes': Math.max(2 ** 20, localBytes / 8),
    } as const;
    await hw.admin.createTopic({
      name: topic,
      partitions: partitions.length,
      replicationFactor: 3,
      config,
    });
    await writeWithFaults(cluster, hw);
    await until(
      () => hw.admin.topicStats({ topic }),
      ([stats]) =>
        stats !== undefined &&
        stats.diskBytes < 3 * 1.5 * localBytes &&
        stats.partitions.every(({ remote }) => remote?.uploadedEnd === BigInt(recordsPerPartition)),
      'everything is uploaded, and the disks are near their limit',
      waitMs,
    );
    expect(await readNatively(hw.reader({ topic, from: 'earliest', follow: false }))).toEqual(
      everything,
    );
    expect(await readWithKafkajs(cluster, 'audit')).toEqual(everything);
    await hw.groups.reset('billing', { topic, to: { offset: BigInt(groupOffset) } });
    await hw.admin.backups.create();
    expect(
      (await runHighwater(`storage verify --from ${server.url('prod')}`, s3Credentials)).output,
    ).toContain('2 partitions and found 0 problems');
  });

  it.each([
    ['by copying', 'clone', ''],
    ['by taking over', 'prod', '--take-over'],
  ])(
    'restores that cluster %s, after all its data directories were deleted',
    async (_, prefix, flag) => {
      await using running = await openCluster(prefix);
      const { cluster, hw } = running;
      const { output } = await runHighwater(
        `cluster restore -b ${cluster.brokers.join()} --from ${server.url('prod')} ${flag}`,
        s3Credentials,
      );
      expect(output).toContain('The restore is complete.');
      expect(await readNatively(hw.reader({ topic, from: 'earliest', follow: false }))).toEqual(
        everything,
      );
      expect(await readWithKafkajs(cluster, 'billing', groupOffset)).toEqual(everything);
      expect(
        await readNatively(hw.consumer({ group: 'billing', topics: [topic] }), groupOffset),
      ).toEqual(everything);
      expect(await hw.producer().send({ topic, partition: 0, value: 'new' })).toMatchObject({
        offset: BigInt(recordsPerPartition),
      });
    },
  );
});
