import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  type AssignableTopic,
  assign,
} from '../../../../../broker/coordinator/group/core/assignors.ts';
import {
  type PartitionKey,
  parsePartitionKey,
  partitionKey,
} from '../../../../../proto/model/ids.ts';
import { countCalls } from '../../../../support/count-calls.ts';
import { topicIdFor } from '../group-builders.ts';

function topic(name: string, partitions: number): AssignableTopic {
  return { topicId: topicIdFor(name), name, partitions };
}

function members(count: number, topics: readonly AssignableTopic[]) {
  return Array.from({ length: count }, (_, index) => ({
    memberId: `m${index}`,
    instanceId: '',
    topics,
    target: new Set<PartitionKey>(),
  }));
}

describe('uniform assignor', () => {
  it('does not rescan members of other topics for each partition it moves', () => {
    const idle = members(50, [topic('b', 0)]);
    const lookups = (partitions: number): number => {
      const topics = [topic('a', partitions)];
      const all = Array.from({ length: partitions }, (_, at) => partitionKey(topicIdFor('a'), at));
      const holder = { memberId: 'holder', instanceId: '', topics, target: new Set(all) };
      const candidates = [
        ...idle,
        holder,
        { ...holder, memberId: 'new', target: new Set<never>() },
      ];
      expect(assign('uniform', candidates).get('new')?.size).toBe(partitions / 2);
      return countCalls(Set.prototype, 'has', () => assign('uniform', candidates));
    };
    expect(lookups(2_000)).toBeLessThan(3 * 2_000);
  });

  it('assigns every partition once, with counts that differ by at most one', async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 1, max: 9 }), fc.nat(20), fc.nat(20), (count, a, b) => {
        const topics = [topic('a', a), topic('b', b)];
        const targets = [...assign('uniform', members(count, topics)).values()];
        const all = targets.flatMap((target) => [...target]);
        expect(new Set(all).size).toBe(all.length);
        expect(all.length).toBe(a + b);
        const sizes = targets.map((target) => target.size);
        expect(Math.max(...sizes) - Math.min(...sizes)).toBeLessThanOrEqual(1);
      }),
    );
  });

  it('spreads each topic evenly as members join one by one', () => {
    const topics = [topic('a', 12), topic('b', 36), topic('c', 12)];
    let targets = assign('uniform', []);
    for (const count of [1, 2, 3, 4]) {
      const candidates = members(count, topics).map((candidate) => ({
        ...candidate,
        target: targets.get(candidate.memberId) ?? candidate.target,
      }));
      targets = assign('uniform', candidates);
      for (const target of targets.values()) {
        for (const { topicId, partitions } of topics) {
          const share = [...target].filter(
            (key) => parsePartitionKey(key).topicId === topicId,
          ).length;
          expect(Math.abs(share - partitions / count)).toBeLessThanOrEqual(1);
        }
      }
    }
  });

  it('spreads a large topic that sorts after many single-partition topics', () => {
    const small = Array.from('abcdefghijklmnopqrst', (name) => topic(name, 1));
    const topics = [...small, topic('z', 12)];
    const all = assign('uniform', members(1, topics));
    const both = members(2, topics).map((candidate) => ({
      ...candidate,
      target: all.get(candidate.memberId) ?? candidate.target,
    }));
    const taken = [...(assign('uniform', both).get('m1') ?? [])];
    expect(taken.filter((key) => parsePartitionKey(key).topicId === topicIdFor('z'))).toHaveLength(
      6,
    );
  });

  it('moves no partition between the remaining members when one leaves', async () => {
    await fc.assert(
      fc.property(fc.integer({ min: 2, max: 8 }), fc.integer({ min: 1, max: 40 }), (count, n) => {
        const topics = [topic('a', n)];
        const before = assign('uniform', members(count, topics));
        const kept = members(count - 1, topics).map((candidate) => ({
          ...candidate,
          target: before.get(candidate.memberId) ?? new Set<PartitionKey>(),
        }));
        const after = assign('uniform', kept);
        for (const { memberId, target } of kept)
          for (const key of target) expect(after.get(memberId)?.has(key)).toBe(true);
      }),
    );
  });

  it('enumerates the partitions of a topic once, however many members subscribe', () => {
    let times = 0;
    const counted = {
      ...topic('a', 0),
      get partitions() {
        times++;
        return 10;
      },
    };
    assign('uniform', members(100, [counted]));
    expect(times).toBe(1);
  });

  it('assigns partitions only to their subscribers', () => {
    const [candidate, others] = [members(1, [topic('a', 4)]), members(2, [topic('b', 2)]).slice(1)];
    const targets = assign('uniform', [...candidate, ...others]);
    expect(targets.get('m1')).toEqual(
      new Set([partitionKey(topicIdFor('b'), 0), partitionKey(topicIdFor('b'), 1)]),
    );
    expect(targets.get('m0')?.size).toBe(4);
  });
});

describe('range assignor', () => {
  it('splits topics with equal partition counts identically', () => {
    const targets = assign('range', members(3, [topic('a', 7), topic('b', 7)]));
    for (const target of targets.values()) {
      const numbers = (name: string): number[] =>
        [...target]
          .filter((key) => key.startsWith(topicIdFor(name)))
          .map((key) => Number(key.slice(37)));
      expect(numbers('a')).toEqual(numbers('b'));
    }
    expect(targets.values().reduce((sum, target) => sum + target.size, 0)).toBe(14);
  });
});

it.each(['uniform', 'range'] as const)(
  'the %s assignor visits a shared subscription once, not once per member',
  (assignor) => {
    let reads = 0;
    const counted = {
      ...topic('a', 1),
      get topicId() {
        reads++;
        return topicIdFor('a');
      },
    };
    assign(assignor, members(500, [counted]));
    expect(reads).toBeLessThan(10);
  },
);
