/** What readers that do not read make a node hold is bounded over all of them, and holds up none. */
import { expect, it } from 'vitest';
import { diskReadsMax } from '../../../broker/api/disk-reads.ts';
import { FetchStream } from '../../../broker/api/fetch-stream.ts';
import { UnsentReads } from '../../../broker/api/unsent-reads.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import { ConnectionLoad } from '../../../proto/rpc/connection-load.ts';
import { liveBufferBytes } from '../../support/live-heap.ts';
import { noPeers } from '../../support/no-peers.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { coldLeader, filled, read as fromStart, nameOf, nodeOf, reads } from './fetch-node.ts';

const batchCount = 12;
const batchBytes = 400_000;
const readers = 5;
const bytesMax = 2 ** 20;

it('streams that nobody reads hold little more than the bound together, and go on once they are read', async () => {
  const { driver, world, produce, commit } = await startLeader({}, noPeers, { tailCacheBytes: 0 });
  for (let at = 1; at < batchCount; at++) await produce(1, batchBytes);
  await commit();
  const bed = new MemoryRpcFixture();
  const id = topicId('00000000-0000-4000-8000-000000000001');
  const topic = { topicId: id, name: 'orders', batchBytesMax: 2 ** 20 };
  const traffic = new TrafficStats();
  const options = {
    partitions: {
      find: () => ({ kind: 'hosted' as const, topic, replica: driver }),
      leaderFacts: () => ({}),
    },
    authorizer: allowAllAuthorizer,
    principal: { name: 'anybody', roles: [] },
    traffic,
    proof: undefined as never,
    unsent: new UnsentReads(bytesMax, traffic),
  } as const;
  const followed = new ConnectionLoad();
  bed.server.stream(
    fetchService.fetchStream,
    (stream, { remote, soon }) =>
      new FetchStream(stream, { ...options, soon, load: followed.shareOf(remote) }).handlers,
  );
  const channel = await bed.start();
  const settle = async (): Promise<void> => {
    for (let round = 0; round < 2 * batchCount; round++) {
      await bed.time.advance(10);
      await world.settle();
    }
  };
  const read = { topicId: id, topic: '', partition: partitionNumber(0), offset: offset(0) };
  const ends = Array.from({ length: readers }, () => 0);
  const streams = ends.map((_, at) => {
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage: ({ partitions }) => {
        ends[at] = Math.max(ends[at] ?? 0, ...partitions.map(({ nextOffset }) => nextOffset));
      },
      onClose() {},
    });
    stream.pause();
    const asked = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, stop: [] } as const;
    stream.send({ ...asked, start: [{ ...read, maxBytes: 0, tag: 0 }] });
    return stream;
  });
  await settle();
  // What a window takes has left.
  const each = limits.rpcWindowBytes + 2 * batchBytes;
  expect(traffic.fetchedBytes).toBeLessThan(bytesMax + readers * each);
  for (const stream of streams) stream.resume();
  await settle();
  expect(ends).toEqual(ends.map(() => batchCount));
  await bed.close();
});

it('fetches that wait for their minimum hold no more than the bound: the others are answered at once', async () => {
  const leader = await coldLeader();
  await leader.produce(1, 2 ** 20 - 100);
  await leader.commit();
  const { channel, settle } = await nodeOf([leader]);
  const partitions = [{ ...fromStart, topicId: nameOf(0), offset: offset(1) }];
  const asked = { maxWaitMs: 60_000, minBytes: 3e6, maxBytes: 3e6, level: 'leader' } as const;
  /** How many of so many fetches wait. */
  const waitingOf = async (calls: number): Promise<number> => {
    let waiting = calls;
    for (let at = 0; at < calls; at++) {
      void channel
        .unary(fetchService.fetch, { ...asked, partitions }, { deadlineMs: 90_000 })
        .then((response) => (waiting -= filled(response).length));
    }
    for (let round = 0; round < 3; round++) await settle();
    return waiting;
  };
  const fitting = limits.maxUnsentReadBytes / 2 ** 20;
  expect(await waitingOf(fitting + 16)).toBeLessThanOrEqual(fitting);
  // Those that waited are answered, and leave their room to others.
  await settle(asked.maxWaitMs);
  expect(await waitingOf(4)).toBe(4);
});

it('small batches from the disk count as what they are, so that one answer has thousands', async () => {
  const { channel, settle } = await nodeOf([await coldLeader()]);
  const partitions = Array.from({ length: 2_000 }, () => ({
    ...{ ...fromStart, topicId: nameOf(0), maxBytes: 1 },
  }));
  const asked = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;
  const response = channel.unary(
    fetchService.fetch,
    { ...asked, partitions },
    { deadlineMs: 60_000 },
  );
  for (let round = 0; round < 3; round++) await settle();
  expect(filled(await response)).toHaveLength(partitions.length);
});

it('a stream that nobody reads does not keep the message of each small batch, and goes on once it is read', async () => {
  const leader = await startLeader();
  const { channel, settle, traffic } = await nodeOf([leader]);
  let end = 0;
  const stream = channel.stream(fetchService.fetchStream, {
    onMessage: ({ partitions }) => {
      end = Math.max(end, ...partitions.map(({ nextOffset }) => nextOffset));
    },
    onClose() {},
  });
  stream.pause();
  const asked = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, stop: [] } as const;
  stream.send({ ...asked, start: [{ ...fromStart, topicId: nameOf(0) }] });
  const write = async (payload: number, beside: number): Promise<void> => {
    await leader.produce(1, payload, beside);
    await leader.commit();
    await settle();
  };
  // The first is taken before the pause holds, the second fills the window.
  for (let at = 0; at < 2; at++) await write(limits.rpcWindowBytes, 0);
  const before = traffic.fetchedBytes;
  const [small, message] = [1_000, 500_000];
  for (let at = 0; at < 40; at++) await write(small, message);
  const kept = ((traffic.fetchedBytes - before) / small) * message;
  expect(kept).toBeLessThan(2 * limits.maxRpcStreamBufferBytes);
  stream.resume();
  await settle();
  expect(end).toBe(43);
});

it('a fetch that waits for its minimum does not keep the message of each small batch', async () => {
  const leader = await startLeader({}, noPeers, { tailCacheBytes: 4_000 });
  await leader.commit();
  const { channel, settle } = await nodeOf([leader]);
  const asked = { maxWaitMs: 5_000, minBytes: 1e6, maxBytes: 0, level: 'leader' } as const;
  const partitions = [{ ...fromStart, topicId: nameOf(0) }];
  const response = channel.unary(
    fetchService.fetch,
    { ...asked, partitions },
    { deadlineMs: 9_000 },
  );
  await settle();
  const before = liveBufferBytes();
  for (let at = 0; at < 100; at++) {
    await leader.produce(1, 1_000, 500_000);
    await leader.commit();
    await settle();
  }
  expect(liveBufferBytes() - before).toBeLessThan(10e6);
  await settle(5_000);
  expect((await response).partitions).toMatchObject([{ nextOffset: 101 }]);
});

it('what was read for streams whose credit is used up counts, and each goes on with more credit', async () => {
  const leader = await coldLeader();
  await leader.produce(1, 900_000);
  await leader.commit();
  const { channel, settle, traffic } = await nodeOf(reads.map(() => leader));
  const start = reads.slice(0, diskReadsMax).map((one) => ({ ...one, offset: offset(1) }));
  const asked = { level: 'leader', maxMessageBytes: 0, stop: [] } as const;
  const streams = [];
  let received = 0;
  for (let at = 0; at < 16; at++) {
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage: (response) => void (received += filled(response).length),
      onClose() {},
    });
    stream.send({ ...asked, start, creditBytes: 1 });
    streams.push(stream);
    for (let round = 0; round < 2; round++) await settle();
  }
  expect(Math.abs(traffic.unsentBytes / limits.maxUnsentReadBytes - 1)).toBeLessThan(0.1);
  const [last] = streams.splice(-1);
  last?.send({ ...asked, start: [], creditBytes: 100e6 });
  for (let round = 0; round < 3 * diskReadsMax; round++) await settle();
  expect(received).toBe(streams.length + diskReadsMax);
  for (const stream of streams) stream.cancel();
  await settle();
  expect(traffic.unsentBytes).toBe(0);
});
