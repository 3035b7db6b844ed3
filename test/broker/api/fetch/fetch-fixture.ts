/** Serves fetches for a few partitions, from memory or from disks that a test can stall. */
import { expect } from 'vitest';
import { PartitionReader } from '../../../../broker/api/fetch/partition-reader.ts';
import { TrafficStats } from '../../../../broker/api/traffic.ts';
import type { Partition } from '../../../../broker/replication/partition.ts';
import {
  FetchResponse,
  type PartitionRead,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import { createFailure } from '../../../../proto/model/failure.ts';
import { partitionNumber, type TopicId, topicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { noPeers } from '../../../support/no-peers.ts';
import { hang, onOperation } from '../../../support/runtime/disk-faults.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import {
  type ApiOverrides,
  apiFixture,
  fakePartitions,
  hostedTopic,
  singlePartition,
} from '../api-fixture.ts';

export const count = 12;
export const topicIdAt = (at: number): TopicId =>
  topicId(`00000000-0000-4000-8000-0000000000${String(at).padStart(2, '0')}`);
export const read = {
  partition: partitionNumber(0),
  offset: offset(0),
  maxBytes: 0,
  tag: 0,
  topic: '',
};
export const reads = Array.from({ length: count }, (_, at) => ({
  ...read,
  topicId: topicIdAt(at),
}));

/** A leader with one committed record that is on disk only. */
export async function coldLeader() {
  const leader = await startLeader({}, noPeers, { tailCacheBytes: 0 });
  await leader.commit();
  expect(leader.driver.highWatermark).toBe(1);
  return leader;
}

type Hosted = Pick<Awaited<ReturnType<typeof startLeader>>, 'world' | 'driver'>;

/** Hosts one topic per leader. `batchLimits` is `max.message.bytes`, for all topics or for each. */
export async function serveFetch(
  leaders: readonly Hosted[],
  batchLimits: number | readonly number[] = [],
  overrides: ApiOverrides = {},
) {
  const partitions = fakePartitions(({ topicId: id }) => {
    const at = Number(id.slice(-2));
    const replica = leaders[at]?.driver;
    const maxBatchBytes =
      typeof batchLimits === 'number' ? batchLimits : (batchLimits[at] ?? 2 ** 20);
    const address = 'one-of-many-brokers.a-region.example:9092';
    const details = { revision: 123_456, leader: 2, leaderEpoch: 12, address };
    if (replica === undefined)
      return { kind: 'failed', failure: createFailure('LEADER_NOT_AVAILABLE', { details }) };
    return {
      kind: 'hosted',
      topic: hostedTopic(id, id, { maxMessageBytes: maxBatchBytes }),
      replica,
    };
  });
  const traffic = new TrafficStats();
  const rpc = apiFixture({ ...overrides, partitions, traffic });
  const settle = async (ms = 10): Promise<void> => {
    await rpc.time.advance(ms);
    for (const { world } of leaders) await world.settle();
  };
  return { channel: await rpc.start(), settle, traffic };
}

/** Hosts partitions whose disk reads hang until `releaseDisks`. */
export async function serveStalledDisks() {
  const leaders = await Promise.all(Array.from({ length: count }, coldLeader));
  const stuck = leaders.map(({ world }) => world.disk.faults.add(onOperation('read'), hang));
  const { channel, settle } = await serveFetch(leaders);
  return {
    channel,
    /** The number of disk reads started so far. */
    startedReads: async () => {
      await settle();
      return stuck.reduce((sum, { hitCount }) => sum + hitCount, 0);
    },
    releaseDisks: async () => {
      for (const fault of stuck) fault.remove();
      for (let round = 0; round < count; round++) await settle();
    },
  };
}

export const topicsWithData = ({ partitions }: FetchResponse): TopicId[] =>
  partitions.filter(({ batchBytes }) => batchBytes > 0).map((part) => part.topicId);

/** Reads of partitions that this broker does not host. */
export const elsewhere = (length: number) =>
  Array.from({ length }, (_, at) => ({
    ...{ ...read, topicId: topicIdAt(99), partition: partitionNumber(at) },
  }));

export const encodedSize = (response: FetchResponse): number =>
  Buffer.concat(FetchResponse.encode(response)).length;

export const stepLimits = { softBytes: 1e6, hardBytes: Number.POSITIVE_INFINITY };

/** Creates a standalone reader, which starts at offset 0 by default. */
export function createReader(
  replica: Partition,
  read: Partial<PartitionRead> = {},
): PartitionReader {
  const { topicId, partition } = replica;
  return new PartitionReader(
    { kind: 'hosted', topic: hostedTopic(topicId, 'orders'), replica },
    { topicId, topic: '', partition, offset: offset(0), maxBytes: 0, ...read },
    'session',
    { partitions: singlePartition(replica), prover: undefined as never },
  );
}
