import { expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupState,
  type Member,
  partitionKey,
  replay,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import {
  assignmentOf,
  type Decided,
  decideJoin,
  decideOwned,
  decideRemoval,
  decideTopicsChanged,
  type Refusal,
} from '../../../../../broker/coordinator/group/core/membership.ts';
import {
  decideCommit,
  decideDelete,
} from '../../../../../broker/coordinator/group/core/offsets.ts';
import {
  returnGraceMs,
  sessionEndsAt,
} from '../../../../../broker/coordinator/group/core/sessions.ts';
import { leaderEpoch, offset } from '../../../../../proto/model/offset.ts';
import { imageWithTopics, joining, topicNumber } from '../group-builders.ts';

const image = imageWithTopics({ a: 4, b: 2, __groups: 3 });
const key = (number: number) => partitionKey(topicNumber('a'), number);

function after(group: GroupState, decision: Decided | Refusal): GroupState {
  if (decision.kind === 'refused') throw new Error(decision.message);
  const groups = new Map([[group.group, group]]);
  for (const record of decision.records) replay(groups, record, 0);
  return groups.get(group.group) ?? group;
}

function sizes(group: GroupState): number[] {
  return Array.from(group.members.values(), (member) => assignmentOf(member).size);
}

it('a partition moves only after its holder has released it', () => {
  let group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), joining('m1', ['a']), image));
  group = after(group, decideJoin(group, joining('m2', ['a']), image));
  expect(sizes(group)).toEqual([2, 0]);
  const partitions = new Set([...assignmentOf(group.members.get('m1') as never).keys()]);
  const stale = { member: 'm1', generation: 1, partitions };
  expect(decideOwned(group, stale).records).toEqual([]);
  group = after(group, decideOwned(group, { ...stale, generation: 2 }));
  expect(sizes(group)).toEqual([2, 2]);
});

it('a release is decided without a look through what other members hold', () => {
  let group = emptyGroup('g');
  for (const name of ['m1', 'm2'])
    group = after(group, decideJoin(group, joining(name, ['a']), image));
  group = after(group, decideJoin(group, joining('other', ['b']), image));
  let looks = 0;
  const other = group.members.get('other') as Member;
  const held = new Map(other.held);
  held[Symbol.iterator] = () => {
    looks++;
    return held.entries();
  };
  group.members.set('other', { ...other, held });
  group = after(group, decideOwned(group, { member: 'm1', generation: 3, partitions: new Set() }));
  expect(looks).toBe(0);
  expect(sizes(group)).toEqual([2, 2, 2]);
});

it('what a member held is free at once when its session ends', () => {
  let group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), joining('m1', ['a']), image));
  group = after(group, decideJoin(group, joining('m2', ['a']), image));
  group = after(group, decideRemoval(group, ['m1'], image));
  expect(sizes(group)).toEqual([4]);
});

it('a static member that was restarted takes its place, and its predecessor commits nothing more', () => {
  const instance = { instance: 'one' };
  let group = after(
    emptyGroup('g'),
    decideJoin(emptyGroup('g'), joining('m1', ['a'], instance), image),
  );
  const before = group.generation;
  group = after(group, decideJoin(group, joining('m2', ['a'], instance), image));
  expect([...group.members.keys()]).toEqual(['m2']);
  expect(sizes(group)).toEqual([4]);
  const one = {
    partition: key(0),
    offset: offset(5),
    leaderEpoch: leaderEpoch(1),
    note: '',
    committedAtMs: 0,
  };
  const old = { member: 'm1', generation: before, offsets: [one] };
  expect(decideCommit(group, old).refusals).toEqual(['UNKNOWN_MEMBER']);
  expect(decideCommit(group, { ...old, member: 'm2' }).refusals).toEqual(['STALE_GENERATION']);
  const fresh = { member: 'm2', generation: group.generation, offsets: [one] };
  expect(decideCommit(group, fresh).refusals).toEqual([undefined]);
});

it('a static member that was restarted keeps its place among the others at the next change too', () => {
  const range = (instance: string) => ({ instance, assignor: 'range' });
  let group = emptyGroup('g');
  for (const [member, instance] of [
    ['m1', 'one'],
    ['m2', 'two'],
    ['m3', 'one'],
  ] as const)
    group = after(group, decideJoin(group, joining(member, ['b'], range(instance)), image));
  group = after(group, decideTopicsChanged(group, image));
  expect([...(group.members.get('m3')?.target ?? [])]).toEqual([partitionKey(topicNumber('b'), 0)]);
});

it('a static member that was away when it was replaced does not take its place back', () => {
  const instance = { instance: 'one' };
  let group = after(
    emptyGroup('g'),
    decideJoin(emptyGroup('g'), joining('m1', ['a'], instance), image),
  );
  const { generation } = group;
  group = after(group, decideJoin(group, joining('m2', ['a'], instance), image));
  expect(decideJoin(group, joining('m1', ['a'], { ...instance, generation }), image)).toMatchObject(
    { code: 'UNKNOWN_MEMBER', facts: { replaced: true } },
  );
  const left = after(group, decideRemoval(group, ['m2'], image));
  const back = decideJoin(left, joining('m1', ['a'], { ...instance, generation }), image);
  expect(sizes(after(left, back))).toEqual([4]);
});

it('a member does not take the instance of another beside it', () => {
  let group = emptyGroup('g');
  for (const member of ['m1', 'm2'])
    group = after(group, decideJoin(group, joining(member, ['a'], { instance: member }), image));
  const again = (instance: string) => decideJoin(group, joining('m1', ['a'], { instance }), image);
  expect(again('m2')).toMatchObject({ code: 'INVALID_REQUEST' });
  expect(again('free').kind).toBe('decided');
});

it('a member that comes back as it was changes nothing', () => {
  const group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), joining('m1', ['a']), image));
  expect(decideJoin(group, joining('m1', ['a']), image)).toEqual({ kind: 'decided', records: [] });
});

it('a group that was deleted goes on behind what a member that comes back knows of it', () => {
  const back = joining('m1', ['a'], { generation: 10 });
  const group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), back, image));
  expect(group.generation).toBe(11);
  const one = { partition: key(0), offset: offset(5), leaderEpoch: leaderEpoch(1) };
  const late = { ...one, note: '', committedAtMs: 0 };
  const commit = { member: 'm1', generation: 10, offsets: [late] };
  expect(decideCommit(group, commit).refusals).toEqual(['STALE_GENERATION']);
  const other = after(group, decideJoin(group, { ...back, generation: 20 }, image));
  expect(other.generation).toBe(21);
  const impossible = joining('m1', ['a'], { generation: 2 ** 53 - 1 });
  expect(decideJoin(group, impossible, image)).toMatchObject({ code: 'INVALID_REQUEST' });
});

it('a member that names the highest generation keeps nobody from coming back', () => {
  const highest = joining('m1', ['a'], { generation: 2 ** 40 });
  let group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), highest, image));
  group = after(group, decideJoin(group, joining('m2', ['a']), image));
  const back = joining('m2', ['a'], { generation: group.generation });
  expect(decideJoin(group, back, image)).toEqual({ kind: 'decided', records: [] });
});

it('a group takes no more partitions than one change of it could hold', () => {
  const many = imageWithTopics({ a: 40_001 });
  const decision = decideJoin(emptyGroup('g'), joining('m1', ['a']), many);
  expect(decision).toMatchObject({ code: 'INVALID_REQUEST' });
});

it('a pattern takes the topics that match, and never the internal ones', () => {
  const all = { subscription: { topics: [], pattern: '.*' } };
  const group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), joining('m1', [], all), image));
  expect(sizes(group)).toEqual([6]);
  const bad = { subscription: { topics: [], pattern: '(' } };
  expect(decideJoin(group, joining('m2', [], bad), image)).toMatchObject({
    code: 'INVALID_REQUEST',
  });
});

it('a pattern is held against the topics once, however many members have it', () => {
  let looks = 0;
  const watched = {
    ...image,
    get topics() {
      looks++;
      return image.topics;
    },
  };
  const all = { subscription: { topics: [], pattern: '.*' } };
  const looksOfJoins = Array.from({ length: 5 }, (_, at) => `m${at}`).reduce(
    ({ group, counts }, member) => {
      looks = 0;
      const joined = after(group, decideJoin(group, joining(member, [], all), watched));
      return { group: joined, counts: [...counts, looks] };
    },
    { group: emptyGroup('g'), counts: [] as number[] },
  ).counts;
  expect(looksOfJoins).toEqual([1, 1, 1, 1, 1]);
});

it('a group with members is not deleted, and nobody commits to it from outside', () => {
  const group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), joining('m1', ['a']), image));
  expect(decideDelete(group)).toMatchObject({ code: 'GROUP_NOT_EMPTY' });
  const one = {
    partition: key(0),
    offset: offset(5),
    leaderEpoch: leaderEpoch(1),
    note: '',
    committedAtMs: 0,
  };
  const outside = { member: '', generation: 0, offsets: [one] };
  expect(decideCommit(group, outside).refusals).toEqual(['GROUP_NOT_EMPTY']);
  const empty = after(group, decideRemoval(group, ['m1'], image));
  expect(decideCommit(empty, outside).refusals).toEqual([undefined]);
  expect(decideDelete(empty)).toMatchObject({ kind: 'decided' });
});

it('a closed stream shortens the session of a dynamic member, not that of a static one', () => {
  const group = after(emptyGroup('g'), decideJoin(emptyGroup('g'), joining('m1', ['a']), image));
  const member = group.members.get('m1');
  if (member === undefined) throw new Error('m1 has joined');
  const session = { heardMs: 100, lostMs: 200 };
  expect(sessionEndsAt(member, session)).toBe(200 + returnGraceMs);
  expect(sessionEndsAt({ ...member, instance: 'one' }, session)).toBe(10_100);
});
