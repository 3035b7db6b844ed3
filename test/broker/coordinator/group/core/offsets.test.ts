import { describe, expect, it } from 'vitest';
import {
  emptyGroup,
  type GroupRecord,
  type GroupState,
  type Groups,
  replay,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import {
  decideJoin,
  decideRemoval,
} from '../../../../../broker/coordinator/group/core/membership.ts';
import {
  decideCommit,
  decideExpiry,
} from '../../../../../broker/coordinator/group/core/offsets.ts';
import { topicCatalog } from '../../../../../broker/coordinator/group/subscriptions.ts';
import { partitionKey } from '../../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../../proto/model/offset.ts';
import { imageWithTopics, joinRequest, topicIdFor } from '../group-builders.ts';

describe('decideCommit', () => {
  it('writes only the last offset of a partition that a commit lists repeatedly', () => {
    const offsets = [7, 9, 8].map((at) => ({
      partition: partitionKey(topicIdFor('a'), 0),
      offset: offset(at),
      leaderEpoch: leaderEpoch(1),
      metadata: '',
      committedAtMs: 0,
    }));
    expect(decideCommit(emptyGroup('g'), { memberId: '', generation: -1, offsets })).toMatchObject({
      errors: [undefined, undefined, undefined],
      records: [{ offset: { offset: 8 } }],
    });
  });
});

const image = imageWithTopics({ a: 1_500, b: 1 });
const retentionMs = 1_000;

/** Applies decisions to one group at given wall-clock times. */
class GroupTimeline {
  readonly groups: Groups = new Map([['g', emptyGroup('g')]]);

  get group(): GroupState | undefined {
    return this.groups.get('g');
  }

  get #group(): GroupState {
    return this.group ?? emptyGroup('g');
  }

  apply(records: readonly GroupRecord[], atMs: number): void {
    for (const record of records) replay(this.groups, record, atMs);
  }

  join(atMs: number): void {
    const decision = decideJoin(this.#group, joinRequest('m1', ['a', 'b']), topicCatalog(image));
    this.apply(decision.kind === 'decided' ? decision.records : [], atMs);
  }

  leave(atMs: number): void {
    this.apply(decideRemoval(this.#group, ['m1'], topicCatalog(image)).records, atMs);
  }

  commit(topic: string, count: number, atMs: number): void {
    const offsets = Array.from({ length: count }, (_, number) => ({
      partition: partitionKey(topicIdFor(topic), number),
      offset: offset(5),
      leaderEpoch: leaderEpoch(1),
      metadata: '',
      committedAtMs: atMs,
    }));
    const { members, generation } = this.#group;
    const commit =
      members.size > 0
        ? { memberId: 'm1', generation, offsets }
        : { memberId: '', generation: -1, offsets };
    this.apply(decideCommit(this.#group, commit).records, atMs);
  }

  expire(nowMs: number, topics = image.topics): number {
    this.apply(decideExpiry(this.#group, topics, { nowMs, retentionMs }), nowMs);
    return this.group?.offsets.size ?? 0;
  }
}

describe('decideExpiry', () => {
  it('keeps the offsets of a group with members, however old', () => {
    const timeline = new GroupTimeline();
    timeline.join(100);
    timeline.commit('b', 1, 200);
    expect(timeline.expire(1_000_000)).toBe(1);
  });

  it('removes the offsets and the group one retention period after the last member left', () => {
    const timeline = new GroupTimeline();
    timeline.join(100);
    timeline.commit('b', 1, 200);
    timeline.leave(5_000);
    expect(timeline.expire(6_000)).toBe(1);
    expect(timeline.expire(6_001)).toBe(0);
    expect(timeline.group).toBeUndefined();
  });

  it('expires each offset committed by a non-member by its own commit time', () => {
    const timeline = new GroupTimeline();
    timeline.commit('a', 2, 100);
    timeline.commit('b', 1, 900);
    expect(timeline.expire(1_101)).toBe(1);
    expect(timeline.expire(1_900)).toBe(1);
    expect(timeline.expire(1_901)).toBe(0);
    expect(timeline.group).toBeUndefined();
  });

  it('keeps old offsets once a member joins', () => {
    const timeline = new GroupTimeline();
    timeline.commit('b', 1, 100);
    timeline.join(1_000);
    expect(timeline.expire(9_000)).toBe(1);
  });

  it('expires offsets of a topic missing from the metadata by age alone', () => {
    const timeline = new GroupTimeline();
    timeline.join(100);
    timeline.commit('a', 1, 200);
    timeline.commit('b', 1, 200);
    const { topics } = imageWithTopics({ a: 1 });
    expect(timeline.expire(1_200, topics)).toBe(2);
    expect(timeline.expire(1_201, topics)).toBe(1);
    expect(timeline.group?.members.size).toBe(1);
  });

  it('expires the offsets of a large group over several runs before removing the group', () => {
    const timeline = new GroupTimeline();
    timeline.commit('a', 1_500, 100);
    expect(timeline.expire(5_000)).toBe(500);
    expect(timeline.group).toBeDefined();
    expect(timeline.expire(5_000)).toBe(0);
    expect(timeline.group).toBeUndefined();
  });
});
