import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  guardLockFor,
  type TopicState,
  topicState,
} from '../../../../proto/model/settings/topic-state.ts';

describe('the state of a topic', () => {
  it.each<[string, TopicState]>([
    ['', { kind: 'open' }],
    ['indexer', { kind: 'locked', lock: 'indexer' }],
    ['__restoring-4f2a-77', { kind: 'restoring', sourceId: '4f2a-77' }],
    ['__mirroring', { kind: 'mirroring', phase: 'copying' }],
    ['__promoting', { kind: 'mirroring', phase: 'promoting' }],
  ])('is stored as guard.lock="%s", as in version 0.1.0', (stored, state) => {
    expect(topicState(stored)).toEqual(state);
    expect(guardLockFor(state)).toBe(stored);
  });

  it('is open if the topic has no guard.lock', () => {
    expect(topicState(undefined)).toEqual({ kind: 'open' });
  });

  it.each([
    '__restoring',
    '__restoring_x',
    'x__restoring-y',
    '__mirroring-x',
    '__MIRRORING',
    '_mirroring',
    '__promoting2',
    '__proto__',
    'copying',
    'open',
    'undefined',
    '0',
  ])('is locked by "%s", which is not a reserved value', (lock) => {
    expect(topicState(lock)).toEqual({ kind: 'locked', lock });
  });

  it.each(['', 'x', '__mirroring', '__restoring-x'])(
    'is restoring even if "%s" follows the reserved prefix instead of a topic ID',
    (sourceId) => {
      expect(topicState(`__restoring-${sourceId}`)).toEqual({ kind: 'restoring', sourceId });
    },
  );

  it('encodes to the value from which it was decoded, whatever a user has set', async () => {
    const prefixes = fc.constantFrom('', '__', '__restoring-', '__mirroring', '__promoting');
    await fc.assert(
      fc.property(prefixes, fc.string(), (prefix, rest) => {
        expect(guardLockFor(topicState(prefix + rest))).toBe(prefix + rest);
      }),
    );
  });
});
