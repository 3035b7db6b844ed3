import { describe, expect, it } from 'vitest';
import {
  findLesson,
  lessons,
  resolveChoices,
} from '../../../../tools/demo/lessons/lesson-table.ts';
import { readProjectFile } from '../../../support/repository.ts';

describe('list of demo lessons', () => {
  it('lists the same lessons as the documentation', () => {
    const rows = readProjectFile('docs/lessons.md').split('\n## The lessons')[1] ?? '';
    const named = [...rows.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, name]) => name);
    expect(named).toEqual(lessons.map(({ name }) => name));
  });

  it('adds the default of every choice that was not made', () => {
    expect(resolveChoices(findLesson('isr'), { 'min-isr': '1' })).toEqual({
      'min-isr': '1',
      'max-lag-ms': '1000',
    });
  });

  it.each([
    ['isr', { 'min-isr': '9' }, 'invalid min-isr "9"; expected one of 2, 1'],
    [
      'isr',
      { acks: 'all' },
      'the lesson "isr" has no choice "acks"; expected one of min-isr, max-lag-ms',
    ],
    ['lag', { acks: 'all' }, 'has no choice "acks"; run it without choices'],
    ['--record', {}, 'unknown lesson "--record"; expected one of failover, isr'],
  ])('rejects the lesson %s with %o, and says what is allowed', (name, choices, message) => {
    expect(() => resolveChoices(findLesson(name), choices)).toThrow(message);
  });
});
