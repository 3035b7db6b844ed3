import { describe, expect, it } from 'vitest';
import { maxDiskReads } from '../../../../broker/api/fetch/read-scheduler.ts';
import { TrafficStats } from '../../../../broker/api/traffic.ts';
import {
  type FetchResponse,
  fetchService,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import { partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { liveBufferBytes } from '../../../support/live-heap.ts';
import { noPeers } from '../../../support/no-peers.ts';
import { hang, onOperation, slowBy } from '../../../support/runtime/disk-faults.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { apiFixture, singlePartition } from '../api-fixture.ts';
import {
  coldLeader,
  count,
  read as fromStart,
  read,
  reads,
  serveFetch,
  serveStalledDisks,
  topicIdAt,
  topicsWithData,
} from './fetch-fixture.ts';

describe('disk read scheduling', () => {
  const defaults = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;
  const callOptions = { timeoutMs: 90_000 };

  it('limits concurrent disk reads for a stream with a small flow-control window', async () => {
    const { channel, startedReads, releaseDisks } = await serveStalledDisks();
    const received: TopicId[] = [];
    const onMessage = (response: FetchResponse): void =>
      void received.push(...topicsWithData(response));
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    stream.send({
      creditBytes: 4_000,
      level: 'leader',
      maxMessageBytes: 0,
      start: reads,
      stop: [],
    });
    expect(await startedReads()).toBe(maxDiskReads);
    await releaseDisks();
    expect(new Set(received).size).toBe(count);
  });

  it('limits concurrent disk reads for a fetch of one byte per partition', async () => {
    const { channel, startedReads, releaseDisks } = await serveStalledDisks();
    const partitions = reads.map((entry) => ({ ...entry, maxBytes: 1 }));
    const response = channel.unary(fetchService.fetch, { ...defaults, partitions }, callOptions);
    expect(await startedReads()).toBe(maxDiskReads);
    await releaseDisks();
    expect(topicsWithData(await response)).toHaveLength(count);
  });

  it('stops reading once the response is full when a fetch lists a large batch repeatedly', async () => {
    const leader = await coldLeader();
    await leader.produce(1, 500_000);
    await leader.commit();
    const disk = leader.world.disk.faults.add(onOperation('read'), slowBy(0));
    const { channel, settle } = await serveFetch([leader]);
    const large = { ...read, topicId: topicIdAt(0), offset: offset(1), maxBytes: 1 };
    const partitions = Array.from({ length: 300 }, () => large);
    const response = channel.unary(fetchService.fetch, { ...defaults, partitions }, callOptions);
    await settle();
    expect(topicsWithData(await response)).toHaveLength(3);
    // Each batch takes two disk reads, because the first only reveals its length.
    expect(disk.hitCount).toBeLessThanOrEqual(2 * maxDiskReads);
  });

  it('does not miss a write to one partition during a disk read for another', async () => {
    const [busy, cold] = await Promise.all([startLeader(), coldLeader()]);
    const disk = cold.world.disk.faults.add(onOperation('read'), hang);
    const { channel, settle } = await serveFetch([busy, cold]);
    const both = { ...defaults, maxWaitMs: 60_000, minBytes: 100, partitions: reads.slice(0, 2) };
    const received: TopicId[] = [];
    void channel
      .unary(fetchService.fetch, both, callOptions)
      .then((message) => received.push(...topicsWithData(message)));
    await settle();
    await busy.commit();
    disk.remove();
    for (let round = 0; round < 3; round++) await settle();
    expect(received).toEqual([topicIdAt(0), topicIdAt(1)]);
  });

  it('reserves response space for a disk read, although a cached partition could fill it', async () => {
    const [cold, busy] = await Promise.all([coldLeader(), startLeader()]);
    await busy.produce(1, 2_000);
    await busy.commit();
    const { channel, settle } = await serveFetch([cold, busy]);
    const partitions = reads
      .slice(0, 2)
      .map((entry, at) => ({ ...entry, offset: offset(at), maxBytes: 500 }));
    const request = { ...defaults, maxBytes: 1_000, partitions };
    const response = channel.unary(fetchService.fetch, request, callOptions);
    for (let round = 0; round < 3; round++) await settle();
    expect(topicsWithData(await response)).toEqual([topicIdAt(0), topicIdAt(1)]);
  });

  it('does not report a partition as caught up if it grew during a disk read for another', async () => {
    const [idle, cold] = await Promise.all([startLeader(), coldLeader()]);
    await idle.commit();
    const stuck = cold.world.disk.faults.add(onOperation('read'), hang);
    const { channel, settle } = await serveFetch([idle, cold]);
    const partitions = reads.slice(0, 2).map((entry, at) => ({ ...entry, offset: offset(1 - at) }));
    const response = channel.unary(
      fetchService.fetch,
      { ...defaults, minBytes: 1, partitions },
      callOptions,
    );
    await settle();
    await idle.produce(1, 10);
    await idle.commit();
    stuck.remove();
    for (let round = 0; round < 3; round++) await settle();
    const behind = { nextOffset: 1, highWatermark: 2, caughtUp: false };
    expect((await response).partitions).toMatchObject([behind, { caughtUp: true }]);
  });
});

describe('memory limit on fetched but unsent data', () => {
  const batchCount = 12;
  const batchBytes = 400_000;
  const readers = 5;
  const maxBytes = 2 ** 20;

  it('keeps stalled streams near the node-wide limit, and resumes them once they are read', async () => {
    const { driver, world, produce, commit } = await startLeader({}, noPeers, {
      tailCacheBytes: 0,
    });
    for (let at = 1; at < batchCount; at++) await produce(1, batchBytes);
    await commit();
    const id = driver.topicId;
    const traffic = new TrafficStats();
    const rpc = apiFixture({
      partitions: singlePartition(driver),
      traffic,
      limits: { maxUnsentReadBytes: maxBytes },
    });
    const channel = await rpc.start();
    const settle = async (): Promise<void> => {
      for (let round = 0; round < 2 * batchCount; round++) {
        await rpc.time.advance(10);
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
      const settings = {
        creditBytes: 100e6,
        level: 'leader',
        maxMessageBytes: 0,
        stop: [],
      } as const;
      stream.send({ ...settings, start: [{ ...read, maxBytes: 0, tag: 0 }] });
      return stream;
    });
    await settle();
    // Bytes within the flow-control window count as sent.
    const each = limits.rpcWindowBytes + 2 * batchBytes;
    expect(traffic.fetchedBytes).toBeLessThan(maxBytes + readers * each);
    for (const stream of streams) stream.resume();
    await settle();
    expect(ends).toEqual(ends.map(() => batchCount));
    await rpc.close();
  });

  it('completes fetches without waiting for minBytes once the limit is reached', {
    tags: 'slow',
  }, async () => {
    const leader = await coldLeader();
    await leader.produce(1, 2 ** 20 - 100);
    await leader.commit();
    const { channel, settle } = await serveFetch([leader]);
    const partitions = [{ ...fromStart, topicId: topicIdAt(0), offset: offset(1) }];
    const settings = { maxWaitMs: 60_000, minBytes: 3e6, maxBytes: 3e6, level: 'leader' } as const;
    /** Sends `calls` fetches, and returns how many are still waiting. */
    const countWaiting = async (calls: number): Promise<number> => {
      let waiting = calls;
      for (let at = 0; at < calls; at++) {
        void channel
          .unary(fetchService.fetch, { ...settings, partitions }, { timeoutMs: 90_000 })
          .then((response) => (waiting -= topicsWithData(response).length));
      }
      for (let round = 0; round < 3; round++) await settle();
      return waiting;
    };
    const fitting = limits.maxUnsentReadBytes / 2 ** 20;
    expect(await countWaiting(fitting + 16)).toBeLessThanOrEqual(fitting);
    // The waiting fetches time out and release their memory.
    await settle(settings.maxWaitMs);
    expect(await countWaiting(4)).toBe(4);
  });

  it('charges small disk reads by their size, so that one response can hold thousands', {
    tags: 'slow',
  }, async () => {
    const { channel, settle } = await serveFetch([await coldLeader()]);
    const partitions = Array.from({ length: 2_000 }, () => ({
      ...{ ...fromStart, topicId: topicIdAt(0), maxBytes: 1 },
    }));
    const settings = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;
    const response = channel.unary(
      fetchService.fetch,
      { ...settings, partitions },
      { timeoutMs: 60_000 },
    );
    for (let round = 0; round < 3; round++) await settle();
    expect(topicsWithData(await response)).toHaveLength(partitions.length);
  });

  it('limits the produce request buffers that a stalled fetch stream keeps in memory', async () => {
    const leader = await startLeader();
    const { channel, settle, traffic } = await serveFetch([leader]);
    let end = 0;
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage: ({ partitions }) => {
        end = Math.max(end, ...partitions.map(({ nextOffset }) => nextOffset));
      },
      onClose() {},
    });
    stream.pause();
    const settings = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, stop: [] } as const;
    stream.send({ ...settings, start: [{ ...fromStart, topicId: topicIdAt(0) }] });
    const write = async (payload: number, padding: number): Promise<void> => {
      await leader.produce(1, payload, padding);
      await leader.commit();
      await settle();
    };
    // The first is delivered before the pause takes effect, and the second fills the window.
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

  it('does not let a waiting fetch keep a whole produce request in memory per small batch', {
    tags: 'slow',
  }, async () => {
    const leader = await startLeader({}, noPeers, { tailCacheBytes: 4_000 });
    await leader.commit();
    const { channel, settle } = await serveFetch([leader]);
    const settings = { maxWaitMs: 5_000, minBytes: 1e6, maxBytes: 0, level: 'leader' } as const;
    const partitions = [{ ...fromStart, topicId: topicIdAt(0) }];
    const response = channel.unary(
      fetchService.fetch,
      { ...settings, partitions },
      { timeoutMs: 9_000 },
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

  it('does not let one message hold many buffers of small reads from the page cache', async () => {
    const leader = await coldLeader();
    leader.world.disk.allowsInlineRead = () => true;
    for (let at = 1; at < 100; at++) await leader.produce(1, 100);
    await leader.commit();
    const { channel, settle } = await serveFetch([leader]);
    const counts: number[] = [];
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage: (response) => void counts.push(topicsWithData(response).length),
      onClose() {},
    });
    const start = [{ ...read, topicId: topicIdAt(0), maxBytes: 1 }];
    stream.send({ creditBytes: 1e6, level: 'leader', maxMessageBytes: 0, start, stop: [] });
    for (let round = 0; round < 5; round++) await settle();
    expect(counts.reduce((sum, each) => sum + each)).toBe(100);
    expect(Math.max(...counts)).toBe(maxDiskReads);
  });

  it('counts batches prefetched for streams that flow control has paused', async () => {
    const leader = await coldLeader();
    await leader.produce(1, 900_000);
    await leader.commit();
    const { channel, settle, traffic } = await serveFetch(reads.map(() => leader));
    const start = reads.slice(0, maxDiskReads).map((entry) => ({ ...entry, offset: offset(1) }));
    const settings = { level: 'leader', maxMessageBytes: 0, stop: [] } as const;
    const streams = [];
    let received = 0;
    for (let at = 0; at < 16; at++) {
      const stream = channel.stream(fetchService.fetchStream, {
        onMessage: (response) => void (received += topicsWithData(response).length),
        onClose() {},
      });
      stream.send({ ...settings, start, creditBytes: 1 });
      streams.push(stream);
      for (let round = 0; round < 2; round++) await settle();
    }
    expect(Math.abs(traffic.unsentBytes / limits.maxUnsentReadBytes - 1)).toBeLessThan(0.1);
    const [last] = streams.splice(-1);
    last?.send({ ...settings, start: [], creditBytes: 100e6 });
    for (let round = 0; round < 3 * maxDiskReads; round++) await settle();
    expect(received).toBe(streams.length + maxDiskReads);
    for (const stream of streams) stream.cancel();
    await settle();
    expect(traffic.unsentBytes).toBe(0);
  });
});
