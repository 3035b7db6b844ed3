import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { compilePattern, PatternMatcher } from '../../../../broker/coordinator/group/patterns.ts';
import { type MetadataImage, topicNamed } from '../../../../proto/metadata/image.ts';
import { topicId } from '../../../../proto/model/ids.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import {
  after,
  clusterOf,
  state,
  topicWith,
  uuid,
} from '../../../proto/metadata/metadata-builders.ts';

const orders = topicNamed(after(clusterOf(1), topicWith(state([1]))), 'orders');

/** Adds a topic that records each read of its name in `read`. */
function withTopic(image: MetadataImage, id: number, name: string, read: string[] = []) {
  if (orders === undefined) throw new Error('no topic');
  const topic = {
    ...orders,
    topicId: topicId(uuid(id)),
    get name() {
      read.push(name);
      return name;
    },
  };
  return { ...image, topics: image.topics.set(topic.topicId, topic) };
}

describe('PatternMatcher', () => {
  it('tests a few names at a time against slow patterns, and stops when they are unused', async () => {
    const read: string[] = [];
    let image = clusterOf(1);
    for (let id = 1; id <= 50; id++) image = withTopic(image, id, `${id}`.padEnd(249, 'x'), read);
    const time = new VirtualTime();
    const matcher = new PatternMatcher(time.clock, () => image);
    for (const pattern of ['a.{490}', 'b.{490}', 'c.{490}'])
      expect(matcher.match(pattern)).toBeUndefined();
    expect(read).toHaveLength(2);
    await time.advance(15);
    expect(read).toHaveLength(4);
    matcher.retain(['c.{490}']);
    await time.advance(1_000);
    expect([read.length, matcher.match('c.{490}')]).toEqual([54, new Set()]);
  });

  it('matches a pattern against each topic name only once across metadata versions', () => {
    let current = clusterOf(1);
    const matcher = new PatternMatcher(new VirtualTime().clock, () => current);
    const namesIn = (image: MetadataImage) => {
      current = image;
      return Array.from(
        matcher.match('shop.*') ?? [],
        (id) => image.topics.get(id)?.name ?? '',
      ).sort();
    };
    const read: string[] = [];
    const first = withTopic(withTopic(clusterOf(1), 1, 'other', read), 2, 'shop-a');
    const more = withTopic(first, 3, 'shop-b');
    const fewer = { ...more, topics: more.topics.delete(topicId(uuid(2))) };
    const renamed = withTopic(first, 2, 'stock');
    expect([first, first, more, fewer, first, renamed, more].map(namesIn)).toEqual([
      ['shop-a'],
      ['shop-a'],
      ['shop-a', 'shop-b'],
      ['shop-b'],
      ['shop-a'],
      [],
      ['shop-a', 'shop-b'],
    ]);
    expect(read).toEqual(['other']);
  });
});

describe('compilePattern', () => {
  const atom = fc.constantFrom('a', 'b', '.', '[ab]', '[^a]', '(a|b)', '(ab|a)', '\\d');
  const part = fc.tuple(atom, fc.constantFrom('', '*', '+', '?')).map((two) => two.join(''));
  const text = fc.array(part, { minLength: 1, maxLength: 5 }).map((parts) => parts.join(''));

  it('agrees with JavaScript regular expressions', { tags: 'slow' }, async () => {
    const names = fc.array(fc.constantFrom('a', 'b', 'c', '1'), { maxLength: 6 });
    await fc.assert(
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

  it('runs in linear time on a pattern that causes catastrophic backtracking', () => {
    const compiled = compilePattern('(a+)+(a+)+(a*)*b');
    expect(compiled.kind === 'pattern' && compiled.matches('a'.repeat(249))).toBe(false);
  });

  // An engine that is slow on this pattern makes the test time out.
  it('matches a maximum-length pattern against many names', {
    tags: 'slow',
    timeout: 60_000,
  }, () => {
    const compiled = compilePattern('.?'.repeat(127));
    const names = Array.from({ length: 600_000 }, (_, at) => `payments.orders.europe.${at}`);
    expect(names.every((name) => compiled.kind === 'pattern' && compiled.matches(name))).toBe(true);
  });

  it.each([
    '(',
    ')',
    '[a',
    '*a',
    '(?=a)',
    'a'.repeat(1_001),
    'a{999}b{999}',
    '(abc[)]){400}',
    '(abc)(?i){400}',
    '(abc)\\Q\\E{400}',
    '\\pL'.repeat(6),
    `(?i)${'[b-\\x{ffff}]'.repeat(6)}`,
  ])('rejects %s', (pattern) => {
    expect(compilePattern(pattern).kind).toBe('invalid');
  });

  it.each([
    '.*(?:a).*',
    '(^a)',
    'a\\b',
    'a{1}',
    '[a-z]{1,249}',
    '(?i)A',
    '\\pL',
    '(?P<name>a)',
    '\\Qa\\E',
    '[[:alpha:]]',
    '\\x{61}',
  ])('accepts the RE2 syntax %s', (pattern) => {
    const compiled = compilePattern(pattern);
    expect(compiled.kind === 'pattern' && compiled.matches('a')).toBe(true);
  });
});
