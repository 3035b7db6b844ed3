/** A node that serves reads of a few partitions, from memory or from disks that a test holds up. */
import { expect } from 'vitest';
import { failureOf } from '../../../broker/api/failure.ts';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import type { Prover } from '../../../broker/api/leadership-proof.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { FetchResponse } from '../../../proto/generated/highwater/v1/fetch.ts';
import { partitionNumber, type TopicId, topicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { noPeers } from '../../support/no-peers.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';

export const count = 12;
export const nameOf = (at: number): TopicId =>
  topicId(`00000000-0000-4000-8000-0000000000${String(at).padStart(2, '0')}`);
export const read = {
  partition: partitionNumber(0),
  offset: offset(0),
  maxBytes: 0,
  tag: 0,
  topic: '',
};
export const reads = Array.from({ length: count }, (_, at) => ({ ...read, topicId: nameOf(at) }));

/** A leader whose one record is readable, and nowhere but on its disk. */
export async function coldLeader() {
  const leader = await startLeader({}, noPeers, { tailCacheBytes: 0 });
  await leader.commit();
  expect(leader.driver.highWatermark).toBe(1);
  return leader;
}

type Hosted = Pick<Awaited<ReturnType<typeof startLeader>>, 'world' | 'driver'>;

/** A node that hosts all these partitions. `taken`: the largest batch of all topics, or of each. */
export async function nodeOf(
  leaders: readonly Hosted[],
  taken: number | readonly number[] = [],
  proof?: Prover,
) {
  const bed = new MemoryRpcFixture();
  const partitions: HostedPartitions = {
    find: ({ topicId: id }) => {
      const at = Number(id.slice(-2));
      const replica = leaders[at]?.driver;
      const batchBytesMax = typeof taken === 'number' ? taken : (taken[at] ?? 2 ** 20);
      const address = 'one-of-many-brokers.a-region.example:9092';
      const facts = { revision: 123_456, leader: 2, leaderEpoch: 12, address };
      if (replica === undefined)
        return { kind: 'failed', failure: failureOf('LEADER_NOT_AVAILABLE', { facts }) };
      return { kind: 'hosted', topic: { topicId: id, name: id, batchBytesMax }, replica };
    },
    leaderFacts: () => ({}),
  };
  const services = {
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    traffic: new TrafficStats(),
  };
  registerFetch(bed.server, { ...services, partitions, proof: proof as Prover });
  const settle = async (ms = 10): Promise<void> => {
    await bed.time.advance(ms);
    for (const { world } of leaders) await world.settle();
  };
  return { channel: await bed.start(), settle, traffic: services.traffic };
}

/** The same where the disks do not answer until they are told to. */
export async function coldNode() {
  const leaders = await Promise.all(Array.from({ length: count }, coldLeader));
  const stuck = leaders.map(({ world }) => world.disk.faults.add(onOperation('read'), hang));
  const { channel, settle } = await nodeOf(leaders);
  return {
    channel,
    /** How many reads have begun by now. */
    begun: async () => {
      await settle();
      return stuck.reduce((sum, { hitCount }) => sum + hitCount, 0);
    },
    answer: async () => {
      for (const one of stuck) one.remove();
      for (let round = 0; round < count; round++) await settle();
    },
  };
}

export const filled = ({ partitions }: FetchResponse): TopicId[] =>
  partitions.filter(({ batchBytes }) => batchBytes > 0).map((part) => part.topicId);

/** Reads of so many partitions that no node here has. */
export const elsewhere = (length: number) =>
  Array.from({ length }, (_, at) => ({
    ...{ ...read, topicId: nameOf(99), partition: partitionNumber(at) },
  }));

export const sizeOf = (response: FetchResponse): number =>
  Buffer.concat(FetchResponse.encode(response)).length;
