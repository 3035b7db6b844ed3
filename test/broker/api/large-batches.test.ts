/** A topic that takes batches as large as an answer, and mostly has small ones. */
import { expect, it } from 'vitest';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../../proto/model/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { coldLeader, filled, nameOf, nodeOf, reads } from './fetch-node.ts';

const asked = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;

async function warmLeader() {
  const leader = await startLeader();
  await leader.commit();
  return leader;
}

it.each([
  ['in memory', warmLeader],
  ['on the disk', coldLeader],
])('a few bytes of one partition do not keep the others out of an answer, %s', async (_, made) => {
  const leaders = await Promise.all([made(), made(), made()]);
  const { channel, settle } = await nodeOf(leaders, limits.maxBatchBytes);
  const request = { ...asked, partitions: reads.slice(0, 3) };
  const response = channel.unary(fetchService.fetch, request, { deadlineMs: 60_000 });
  for (let round = 0; round < 5; round++) await settle();
  expect(filled(await response)).toEqual([0, 1, 2].map(nameOf));
});

it('no more is read in vain than one batch that does not fit', async () => {
  const [small, large, unread] = await Promise.all([warmLeader(), coldLeader(), coldLeader()]);
  await large.produce(1, limits.maxClientMessageBytes - 500);
  await large.commit();
  const stuck = unread.world.disk.faults.add(onOperation('read'), hang);
  const { channel, settle } = await nodeOf([small, large, unread], limits.maxBatchBytes);
  const partitions = reads
    .slice(0, 3)
    .map((one, at) => ({ ...one, offset: offset(at === 1 ? 1 : 0), maxBytes: 1 }));
  const request = { ...asked, partitions };
  const response = channel.unary(fetchService.fetch, request, { deadlineMs: 60_000 });
  for (let round = 0; round < 5; round++) await settle();
  expect(stuck.hitCount).toBe(0);
  expect(filled(await response)).toEqual([nameOf(0)]);
});

it('a large batch on the disk that is asked for first does not lose its place to a busy topic', async () => {
  const [large, busy] = await Promise.all([coldLeader(), warmLeader()]);
  await large.produce(1, limits.maxClientMessageBytes - 500);
  await large.commit();
  const { channel, settle } = await nodeOf([large, busy], [limits.maxBatchBytes]);
  const partitions = reads.slice(0, 2).map((one, at) => ({ ...one, offset: offset(1 - at) }));
  const request = { ...asked, partitions };
  const response = channel.unary(fetchService.fetch, request, { deadlineMs: 60_000 });
  for (let round = 0; round < 5; round++) await settle();
  expect(filled(await response)).toEqual([nameOf(0)]);
});
