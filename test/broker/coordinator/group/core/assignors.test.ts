import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  type AssignableTopic,
  assign,
} from '../../../../../broker/coordinator/group/core/assignor.ts';
import {
  type PartitionKey,
  partitionKey,
  placeOf,
} from '../../../../../broker/coordinator/group/core/group-state.ts';
import { compilePattern } from '../../../../../broker/coordinator/group/core/topic-pattern.ts';
import { callsOf } from '../../../../support/calls-of.ts';
import { topicNumber } from '../group-builders.ts';

function topic(name: string, partitions: number): AssignableTopic {
  return { topicId: topicNumber(name), name, partitions };
}

function members(count: number, topics: readonly AssignableTopic[]) {
  return Array.from({ length: count }, (_, index) => ({
    member: `m${index}`,
    instance: '',
    topics,
    target: new Set<PartitionKey>(),
  }));
}

describe('the uniform assignor', () => {
  it('does not ask members of other topics again for each partition that moves', () => {
    const idle = members(50, [topic('b', 0)]);
    const looks = (partitions: number): number => {
      const topics = [topic('a', partitions)];
      const all = Array.from({ length: partitions }, (_, at) => partitionKey(topicNumber('a'), at));
      const holder = { member: 'holder', instance: '', topics, target: new Set(all) };
      const candidates = [...idle, holder, { ...holder, member: 'new', target: new Set<never>() }];
      expect(assign('uniform', candidates).get('new')?.size).toBe(partitions / 2);
      return callsOf(Set.prototype, 'has', () => assign('uniform', candidates));
    };
    expect(looks(2_000)).toBeLessThan(3 * 2_000);
  });

  it('gives every partition to one subscriber, and numbers that differ by one at most', () => {
    fc.assert(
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

  it('shares each topic among members that come one after the other: one may have all the work', () => {
    const topics = [topic('a', 12), topic('b', 36), topic('c', 12)];
    let targets = assign('uniform', []);
    for (const count of [1, 2, 3, 4]) {
      const candidates = members(count, topics).map((one) => ({
        ...one,
        target: targets.get(one.member) ?? one.target,
      }));
      targets = assign('uniform', candidates);
      for (const target of targets.values()) {
        for (const { topicId, partitions } of topics) {
          const share = [...target].filter((key) => placeOf(key).topicId === topicId).length;
          expect(Math.abs(share - partitions / count)).toBeLessThanOrEqual(1);
        }
      }
    }
  });

  it('shares a large topic also where it comes behind many of one partition', () => {
    const small = Array.from('abcdefghijklmnopqrst', (name) => topic(name, 1));
    const topics = [...small, topic('z', 12)];
    const all = assign('uniform', members(1, topics));
    const both = members(2, topics).map((one) => ({
      ...one,
      target: all.get(one.member) ?? one.target,
    }));
    const taken = [...(assign('uniform', both).get('m1') ?? [])];
    expect(taken.filter((key) => placeOf(key).topicId === topicNumber('z'))).toHaveLength(6);
  });

  it('moves no more than it must when a member comes or goes', () => {
    fc.assert(
      fc.property(fc.integer({ min: 2, max: 8 }), fc.integer({ min: 1, max: 40 }), (count, n) => {
        const topics = [topic('a', n)];
        const before = assign('uniform', members(count, topics));
        const kept = members(count - 1, topics).map((one) => ({
          ...one,
          target: before.get(one.member) ?? new Set<PartitionKey>(),
        }));
        const after = assign('uniform', kept);
        for (const { member, target } of kept)
          for (const key of target) expect(after.get(member)?.has(key)).toBe(true);
      }),
    );
  });

  it('goes through the partitions of a topic once, however many members subscribe', () => {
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

  it('gives nothing to a member that does not subscribe', () => {
    const [one, two] = [members(1, [topic('a', 4)]), members(2, [topic('b', 2)]).slice(1)];
    const targets = assign('uniform', [...one, ...two]);
    expect(targets.get('m1')).toEqual(
      new Set([partitionKey(topicNumber('b'), 0), partitionKey(topicNumber('b'), 1)]),
    );
    expect(targets.get('m0')?.size).toBe(4);
  });
});

it('the range assignor cuts equal topics alike', () => {
  const targets = assign('range', members(3, [topic('a', 7), topic('b', 7)]));
  for (const target of targets.values()) {
    const numbers = (name: string): number[] =>
      [...target]
        .filter((key) => key.startsWith(topicNumber(name)))
        .map((key) => Number(key.slice(37)));
    expect(numbers('a')).toEqual(numbers('b'));
  }
  expect([...targets.values()].reduce((sum, target) => sum + target.size, 0)).toBe(14);
});

describe('a topic pattern', () => {
  const atom = fc.constantFrom('a', 'b', '.', '[ab]', '[^a]', '(a|b)', '(ab|a)', '\\d');
  const part = fc.tuple(atom, fc.constantFrom('', '*', '+', '?')).map((two) => two.join(''));
  const text = fc.array(part, { minLength: 1, maxLength: 5 }).map((parts) => parts.join(''));

  it('matches what the engine of the language matches', () => {
    const names = fc.array(fc.constantFrom('a', 'b', 'c', '1'), { maxLength: 6 });
    fc.assert(
      fc.property(text, names, (pattern, letters) => {
        const name = letters.join('');
        const compiled = compilePattern(pattern);
        expect(compiled.kind).toBe('pattern');
        if (compiled.kind === 'pattern')
          expect(compiled.matches(name)).toBe(new RegExp(`^(?:${pattern})$`).test(name));
      }),
      { numRuns: 1_000 },
    );
  });

  it('takes time in proportion to the name where backtracking would take for ever', () => {
    const compiled = compilePattern('(a+)+(a+)+(a*)*b');
    expect(compiled.kind === 'pattern' && compiled.matches('a'.repeat(249))).toBe(false);
  });

  it('works out once what many names have in common', { timeout: 1_000 }, () => {
    const compiled = compilePattern('.?'.repeat(127));
    const names = Array.from({ length: 10_000 }, (_, at) => `payments.orders.europe.${at}`);
    expect(names.every((name) => compiled.kind === 'pattern' && compiled.matches(name))).toBe(true);
  });

  it.each(['(', ')', '[a', '*a', 'a{2}', '(?=a)', 'a^b', '\\b'])('%s is refused', (pattern) => {
    expect(compilePattern(pattern).kind).toBe('fault');
  });
});
