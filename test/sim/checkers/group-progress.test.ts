import { expect, it } from 'vitest';
import { GroupProgressChecker } from './group-progress.ts';

it('the consumer group checker reports a record delivered before its predecessor was processed', () => {
  const progress = new GroupProgressChecker('g');
  expect(progress.delivered('a', 't/0', 0)).toBeUndefined();
  expect(progress.delivered('b', 't/0', 0)).toBeUndefined();
  expect(progress.delivered('a', 't/0', 2)).toContain('was not handled');
  expect(progress.handled('t/0')).toBe(1);
});

it('the consumer group checker reports a member that starts below the committed offset', () => {
  const progress = new GroupProgressChecker('g');
  for (const at of [0, 1, 2]) progress.delivered('a', 't/0', at);
  progress.committed('t/0', 2);
  progress.assigned('b', 't/0');
  expect(progress.delivered('b', 't/0', 1)).toContain('begins t/0 at 1');
  progress.assigned('c', 't/0');
  expect(progress.delivered('c', 't/0', 2)).toBeUndefined();
});

it('the consumer group checker fails when the coordinator loses an acknowledged offset commit', () => {
  const progress = new GroupProgressChecker('g');
  progress.committed('t/0', 2);
  expect(() => progress.checkFinalOffset('t/0', 2)).not.toThrow();
  expect(() => progress.checkFinalOffset('t/0', 1)).toThrow('group-progress');
});
