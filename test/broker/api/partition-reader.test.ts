/** What a reader is told where there is nothing, or less than it has asked for. */
import { expect, it } from 'vitest';
import {
  fetchService,
  type PartitionRead,
  type ReadLevel,
} from '../../../proto/generated/highwater/v1/fetch.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { metadata } from '../replication/core/builders.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { scriptedLeader } from '../replication/support/scripted-leader.ts';
import { nameOf, nodeOf, read } from './fetch-node.ts';

/** Batches end at 1, 4 and 5, and all can be read. */
async function served() {
  const leader = await startLeader(
    {},
    scriptedLeader(() => {}),
  );
  await leader.produce(3);
  await leader.produce();
  await leader.commit();
  const { channel, settle } = await nodeOf([leader]);
  const place = { ...read, topicId: nameOf(0) };
  const fetch = async (wanted: Partial<PartitionRead>, level: ReadLevel) => {
    const request = {
      maxWaitMs: 100,
      minBytes: 1,
      maxBytes: 0,
      level,
      partitions: [{ ...place, ...wanted }],
    };
    const answer = channel.unary(fetchService.fetch, request, { deadlineMs: 1_000 });
    await settle(200);
    return (await answer).partitions[0];
  };
  return { ...leader, channel, settle, place, fetch };
}

const ahead = { token: { offset: offset(6), leaderEpoch: leaderEpoch(1) } };

it.each<[string, Partial<PartitionRead>, ReadLevel, object]>([
  [
    'an end inside a batch brings that batch and no later one',
    { endOffset: offset(2) },
    'any',
    { nextOffset: 4, caughtUp: true },
  ],
  [
    'the end of the log is no failure',
    { offset: offset(5) },
    'any',
    { batchBytes: 0, caughtUp: true },
  ],
  [
    'beyond it nothing is waited for',
    { offset: offset(6) },
    'any',
    { failure: { code: 'OFFSET_OUT_OF_RANGE' } },
  ],
  [
    'a session that has seen more is told nothing older',
    ahead,
    'unspecified',
    { batchBytes: 0, failure: { code: 'NOT_CAUGHT_UP' } },
  ],
  ['unless anything will do', ahead, 'any', { nextOffset: 5 }],
])('%s', async (_, wanted, level, told) => {
  expect(await (await served()).fetch(wanted, level)).toMatchObject(told);
});

it('a follower serves reads and offsets, except to who asks for the leader', async () => {
  const { driver, fetch, channel, settle, place } = await served();
  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata({ leader: nodeId(3), ...next }) });
  const codesAt = async (level: ReadLevel) => {
    const listed = channel.unary(
      fetchService.listOffsets,
      { level, partitions: [{ ...place, at: undefined }] },
      { deadlineMs: 1_000 },
    );
    await settle();
    return [await fetch({}, level), ...(await listed).partitions].map(
      (part) => part?.failure?.code,
    );
  };
  expect(await codesAt('session')).toEqual([undefined, undefined]);
  expect(await codesAt('leader')).toEqual(['NOT_LEADER', 'NOT_LEADER']);
  expect(await codesAt('linearizable')).toEqual(['NOT_LEADER', 'NOT_LEADER']);
});

it('a stream says once that its reader is at the end, and then brings what comes as far as credit goes', async () => {
  const { channel, settle, place, produce, commit } = await served();
  const told: [number, boolean][] = [];
  const stream = channel.stream(fetchService.fetchStream, {
    onMessage: ({ partitions }) => {
      for (const { nextOffset, caughtUp } of partitions) told.push([nextOffset, caughtUp]);
    },
    onClose() {},
  });
  const more = { start: [], stop: [], creditBytes: 1, level: 'any', maxMessageBytes: 0 } as const;
  stream.send({ ...more, start: [{ ...place, offset: offset(5) }] });
  await settle();
  await produce()
    .then(() => produce())
    .then(commit);
  await settle();
  expect(told).toEqual([
    [5, true],
    [6, false],
  ]);
  stream.send({ ...more, creditBytes: 1e6 });
  await settle();
  expect(told.slice(2)).toEqual([[7, true]]);
});

it('who goes on from what an answer without records says has lost nothing', async () => {
  const { fetch, produce, commit } = await served();
  const empty = await fetch({ offset: offset(5) }, 'session');
  await produce().then(commit);
  // Generated code of other languages gives 0 for a number that is absent.
  const place = { offset: offset(5), offsetEpoch: empty?.nextEpoch ?? leaderEpoch(0) };
  const next = await fetch(place, 'session');
  expect([next?.failure?.code, next?.nextOffset]).toEqual([undefined, 6]);
});

it.each<[string, Partial<PartitionRead>, number | undefined]>([
  ['a partition that is not here', { topicId: nameOf(1), offsetEpoch: leaderEpoch(7) }, 7],
  ['the same, where the read had none', { topicId: nameOf(1) }, undefined],
  ['an offset that is not reached', { offset: offset(6) }, undefined],
])('no epoch is made up for %s', async (_, wanted, epoch) => {
  const { fetch } = await served();
  const part = await fetch({ offset: offset(5), ...wanted }, 'session');
  expect(part?.nextEpoch).toBe(epoch);
});
