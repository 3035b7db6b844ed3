/** A read brings a whole batch: who wants little of many partitions has few reads at a time all the same. */
import { expect, it } from 'vitest';
import { diskReadsMax } from '../../../broker/api/disk-reads.ts';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { hang, onOperation, slowBy } from '../../support/runtime/disk-faults.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { coldLeader, coldNode, count, filled, nameOf, nodeOf, read, reads } from './fetch-node.ts';

const asked = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;
const inTime = { deadlineMs: 90_000 };

it('a stream with little credit reads a few partitions at a time, and all of them in the end', async () => {
  const { channel, begun, answer } = await coldNode();
  const received: TopicId[] = [];
  const onMessage = (response: FetchResponse): void => void received.push(...filled(response));
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  stream.send({ creditBytes: 4_000, level: 'leader', maxMessageBytes: 0, start: reads, stop: [] });
  expect(await begun()).toBe(diskReadsMax);
  await answer();
  expect(new Set(received).size).toBe(count);
});

it('so does a fetch of one byte of each, and its one answer has them all', async () => {
  const { channel, begun, answer } = await coldNode();
  const partitions = reads.map((one) => ({ ...one, maxBytes: 1 }));
  const response = channel.unary(fetchService.fetch, { ...asked, partitions }, inTime);
  expect(await begun()).toBe(diskReadsMax);
  await answer();
  expect(filled(await response)).toHaveLength(count);
});

it('a fetch that names a large batch many times stops reading once its answer is full', async () => {
  const leader = await coldLeader();
  await leader.produce(1, 500_000);
  await leader.commit();
  const disk = leader.world.disk.faults.add(onOperation('read'), slowBy(0));
  const { channel, settle } = await nodeOf([leader]);
  const large = { ...read, topicId: nameOf(0), offset: offset(1), maxBytes: 1 };
  const partitions = Array.from({ length: 300 }, () => large);
  const response = channel.unary(fetchService.fetch, { ...asked, partitions }, inTime);
  await settle();
  expect(filled(await response)).toHaveLength(3);
  // The disk is asked twice for each: the first time shows how long the batch is.
  expect(disk.hitCount).toBeLessThanOrEqual(2 * diskReadsMax);
});

it('a fetch that waits does not miss what came for one partition while the disk was read for another', async () => {
  const [busy, cold] = await Promise.all([startLeader(), coldLeader()]);
  const disk = cold.world.disk.faults.add(onOperation('read'), hang);
  const { channel, settle } = await nodeOf([busy, cold]);
  const both = { ...asked, maxWaitMs: 60_000, minBytes: 100, partitions: reads.slice(0, 2) };
  const received: TopicId[] = [];
  void channel.unary(fetchService.fetch, both, inTime).then((one) => received.push(...filled(one)));
  await settle();
  await busy.commit();
  disk.remove();
  for (let round = 0; round < 3; round++) await settle();
  expect(received).toEqual([nameOf(0), nameOf(1)]);
});

it('what is being read for one partition keeps its room, though a later one in memory fills an answer', async () => {
  const [cold, busy] = await Promise.all([coldLeader(), startLeader()]);
  await busy.produce(1, 2_000);
  await busy.commit();
  const { channel, settle } = await nodeOf([cold, busy]);
  const partitions = reads
    .slice(0, 2)
    .map((one, at) => ({ ...one, offset: offset(at), maxBytes: 500 }));
  const request = { ...asked, maxBytes: 1_000, partitions };
  const response = channel.unary(fetchService.fetch, request, inTime);
  for (let round = 0; round < 3; round++) await settle();
  expect(filled(await response)).toEqual([nameOf(0), nameOf(1)]);
});

it('a partition that was written to while the disk was read for another is not told to be caught up', async () => {
  const [idle, cold] = await Promise.all([startLeader(), coldLeader()]);
  await idle.commit();
  const stuck = cold.world.disk.faults.add(onOperation('read'), hang);
  const { channel, settle } = await nodeOf([idle, cold]);
  const partitions = reads.slice(0, 2).map((one, at) => ({ ...one, offset: offset(1 - at) }));
  const response = channel.unary(fetchService.fetch, { ...asked, minBytes: 1, partitions }, inTime);
  await settle();
  await idle.produce(1, 10);
  await idle.commit();
  stuck.remove();
  for (let round = 0; round < 3; round++) await settle();
  const behind = { nextOffset: 1, highWatermark: 2, caughtUp: false };
  expect((await response).partitions).toMatchObject([behind, { caughtUp: true }]);
});
