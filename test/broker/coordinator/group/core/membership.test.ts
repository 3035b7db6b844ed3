import { describe, expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupState,
  type Member,
  replay,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import {
  currentAssignment,
  type Decided,
  decideJoin,
  decideOwned,
  decideRebalance,
  decideRemoval,
  type Rejection,
} from '../../../../../broker/coordinator/group/core/membership.ts';
import {
  decideCommit,
  decideDelete,
} from '../../../../../broker/coordinator/group/core/offsets.ts';
import {
  reconnectGraceMs,
  sessionEndsAt,
} from '../../../../../broker/coordinator/group/core/sessions.ts';
import { PatternMatcher } from '../../../../../broker/coordinator/group/patterns.ts';
import { topicCatalog } from '../../../../../broker/coordinator/group/subscriptions.ts';
import { partitionKey } from '../../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../../proto/model/offset.ts';
import { VirtualTime } from '../../../../../tools/testing/virtual/virtual-time.ts';
import { imageWithTopics, joinRequest, topicIdFor } from '../group-builders.ts';

const metadataImage = imageWithTopics({ a: 4, b: 2, __groups: 3 });
const patterns = new PatternMatcher(new VirtualTime().clock, () => metadataImage);
const catalog = topicCatalog(metadataImage, patterns);
const key = (number: number) => partitionKey(topicIdFor('a'), number);

function apply(group: GroupState, decision: Decided | Rejection): GroupState {
  if (decision.kind === 'rejected') throw new Error(decision.message);
  const groups = new Map([[group.group, group]]);
  for (const record of decision.records) replay(groups, record, 0);
  return groups.get(group.group) ?? group;
}

function sizes(group: GroupState): number[] {
  return Array.from(group.members.values(), (member) => currentAssignment(member).size);
}

describe('group membership', () => {
  it('reassigns a partition only after its holder has released it', () => {
    let group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a']), catalog),
    );
    group = apply(group, decideJoin(group, joinRequest('m2', ['a']), catalog));
    expect(sizes(group)).toEqual([2, 0]);
    const partitions = new Set([...currentAssignment(group.members.get('m1') as never).keys()]);
    const stale = { memberId: 'm1', generation: 1, partitions };
    expect(decideOwned(group, stale).records).toEqual([]);
    group = apply(group, decideOwned(group, { ...stale, generation: 2 }));
    expect(sizes(group)).toEqual([2, 2]);
  });

  it('handles a release without scanning the partitions of other members', () => {
    let group = emptyGroup('g');
    for (const name of ['m1', 'm2'])
      group = apply(group, decideJoin(group, joinRequest(name, ['a']), catalog));
    group = apply(group, decideJoin(group, joinRequest('other', ['b']), catalog));
    let scans = 0;
    const other = group.members.get('other') as Member;
    const held = new Map(other.held);
    held[Symbol.iterator] = () => {
      scans++;
      return held.entries();
    };
    group.members.set('other', { ...other, held });
    group = apply(
      group,
      decideOwned(group, { memberId: 'm1', generation: 3, partitions: new Set() }),
    );
    expect(scans).toBe(0);
    expect(sizes(group)).toEqual([2, 2, 2]);
  });

  it('reassigns the partitions of a removed member immediately', () => {
    let group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a']), catalog),
    );
    group = apply(group, decideJoin(group, joinRequest('m2', ['a']), catalog));
    group = apply(group, decideRemoval(group, ['m1'], catalog));
    expect(sizes(group)).toEqual([4]);
  });

  it('gives a restarted static member its partitions and fences its predecessor', () => {
    const instanceId = { instanceId: 'one' };
    let group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a'], instanceId), catalog),
    );
    const before = group.generation;
    group = apply(group, decideJoin(group, joinRequest('m2', ['a'], instanceId), catalog));
    expect([...group.members.keys()]).toEqual(['m2']);
    expect(sizes(group)).toEqual([4]);
    const entry = {
      partition: key(0),
      offset: offset(5),
      leaderEpoch: leaderEpoch(1),
      metadata: '',
      committedAtMs: 0,
    };
    const old = { memberId: 'm1', generation: before, offsets: [entry] };
    expect(decideCommit(group, old).errors).toEqual(['UNKNOWN_MEMBER']);
    expect(decideCommit(group, { ...old, memberId: 'm2' }).errors).toEqual(['STALE_GENERATION']);
    const fresh = { memberId: 'm2', generation: group.generation, offsets: [entry] };
    expect(decideCommit(group, fresh).errors).toEqual([undefined]);
  });

  it('keeps the range of a restarted static member in the next rebalance', () => {
    const range = (instanceId: string) => ({ instanceId, assignor: 'range' });
    let group = emptyGroup('g');
    for (const [memberId, instanceId] of [
      ['m1', 'one'],
      ['m2', 'two'],
      ['m3', 'one'],
    ] as const)
      group = apply(
        group,
        decideJoin(group, joinRequest(memberId, ['b'], range(instanceId)), catalog),
      );
    group = apply(group, decideRebalance(group, catalog));
    expect([...(group.members.get('m3')?.target ?? [])]).toEqual([
      partitionKey(topicIdFor('b'), 0),
    ]);
  });

  it('rejects a static member that was replaced while disconnected', () => {
    const instanceId = { instanceId: 'one' };
    let group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a'], instanceId), catalog),
    );
    const { generation } = group;
    group = apply(group, decideJoin(group, joinRequest('m2', ['a'], instanceId), catalog));
    expect(
      decideJoin(group, joinRequest('m1', ['a'], { ...instanceId, generation }), catalog),
    ).toMatchObject({ code: 'UNKNOWN_MEMBER', details: { replaced: true } });
    const left = apply(group, decideRemoval(group, ['m2'], catalog));
    const back = decideJoin(left, joinRequest('m1', ['a'], { ...instanceId, generation }), catalog);
    expect(sizes(apply(left, back))).toEqual([4]);
  });

  it('rejects a member that switches to the instance ID of another member', () => {
    let group = emptyGroup('g');
    for (const memberId of ['m1', 'm2'])
      group = apply(
        group,
        decideJoin(group, joinRequest(memberId, ['a'], { instanceId: memberId }), catalog),
      );
    const again = (instanceId: string) =>
      decideJoin(group, joinRequest('m1', ['a'], { instanceId }), catalog);
    expect(again('m2')).toMatchObject({ code: 'INVALID_REQUEST' });
    expect(again('free').kind).toBe('decided');
  });

  it('writes nothing when a member rejoins unchanged', () => {
    const group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a']), catalog),
    );
    expect(decideJoin(group, joinRequest('m1', ['a']), catalog)).toEqual({
      kind: 'decided',
      records: [],
    });
  });

  it('continues a deleted group from the generation that a rejoining member reports', () => {
    const back = joinRequest('m1', ['a'], { generation: 10 });
    const group = apply(emptyGroup('g'), decideJoin(emptyGroup('g'), back, catalog));
    expect(group.generation).toBe(11);
    const entry = { partition: key(0), offset: offset(5), leaderEpoch: leaderEpoch(1) };
    const late = { ...entry, metadata: '', committedAtMs: 0 };
    const commit = { memberId: 'm1', generation: 10, offsets: [late] };
    expect(decideCommit(group, commit).errors).toEqual(['STALE_GENERATION']);
    const other = apply(group, decideJoin(group, { ...back, generation: 20 }, catalog));
    expect(other.generation).toBe(21);
    const impossible = joinRequest('m1', ['a'], { generation: 2 ** 53 - 1 });
    expect(decideJoin(group, impossible, catalog)).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('lets members rejoin after one has claimed the maximum generation', () => {
    const highest = joinRequest('m1', ['a'], { generation: 2 ** 30 });
    let group = apply(emptyGroup('g'), decideJoin(emptyGroup('g'), highest, catalog));
    group = apply(group, decideJoin(group, joinRequest('m2', ['a']), catalog));
    const back = joinRequest('m2', ['a'], { generation: group.generation });
    expect(decideJoin(group, back, catalog)).toEqual({ kind: 'decided', records: [] });
  });

  it('rejects a join that exceeds the partition limit of a group', { tags: 'slow' }, () => {
    const many = topicCatalog(imageWithTopics({ a: 40_001 }));
    const decision = decideJoin(emptyGroup('g'), joinRequest('m1', ['a']), many);
    expect(decision).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('assigns topics that match a pattern, except internal ones, and rejects an invalid pattern', () => {
    const all = { subscription: { topics: [], pattern: '.*' } };
    const group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', [], all), catalog),
    );
    expect(sizes(group)).toEqual([6]);
    const bad = { subscription: { topics: [], pattern: '(' } };
    expect(decideJoin(group, joinRequest('m2', [], bad), catalog)).toMatchObject({
      code: 'INVALID_REQUEST',
    });
  });

  it('evaluates a pattern once per join, however many members share it', () => {
    let scans = 0;
    const watched = {
      ...metadataImage,
      get topics() {
        scans++;
        return metadataImage.topics;
      },
    };
    const all = { subscription: { topics: [], pattern: '.*' } };
    const scansPerJoin = Array.from({ length: 5 }, (_, at) => `m${at}`).reduce(
      ({ group, counts }, memberId) => {
        scans = 0;
        const joined = apply(
          group,
          decideJoin(group, joinRequest(memberId, [], all), topicCatalog(watched, patterns)),
        );
        return { group: joined, counts: [...counts, scans] };
      },
      { group: emptyGroup('g'), counts: [] as number[] },
    ).counts;
    expect(new Set(scansPerJoin)).toEqual(new Set([metadataImage.topics.size]));
  });

  it('rejects deletion and non-member commits while the group has members', () => {
    const group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a']), catalog),
    );
    expect(decideDelete(group)).toMatchObject({ code: 'GROUP_NOT_EMPTY' });
    const entry = {
      partition: key(0),
      offset: offset(5),
      leaderEpoch: leaderEpoch(1),
      metadata: '',
      committedAtMs: 0,
    };
    const outside = { memberId: '', generation: -1, offsets: [entry] };
    expect(decideCommit(group, outside).errors).toEqual(['GROUP_NOT_EMPTY']);
    const empty = apply(group, decideRemoval(group, ['m1'], catalog));
    expect(decideCommit(empty, outside).errors).toEqual([undefined]);
    expect(decideDelete(empty)).toMatchObject({ kind: 'decided' });
  });

  it('shortens the session after a disconnect for a dynamic member but not a static one', () => {
    const group = apply(
      emptyGroup('g'),
      decideJoin(emptyGroup('g'), joinRequest('m1', ['a']), catalog),
    );
    const member = group.members.get('m1');
    if (member === undefined) throw new Error('m1 has joined');
    const session = { lastSeenMs: 100, disconnectedMs: 200 };
    expect(sessionEndsAt(member, session)).toBe(200 + reconnectGraceMs);
    expect(sessionEndsAt({ ...member, instanceId: 'one' }, session)).toBe(10_100);
  });
});
