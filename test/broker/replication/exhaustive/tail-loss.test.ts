import { describe, expect, it } from 'vitest';
import { searchTailLoss } from './tail-loss.ts';

describe.each(['all', 'semi-sync'] as const)(
  'elections after a lost log tail at acks=%s',
  { tags: 'slow' },
  (acks) => {
    const options = { acks, replicas: 3, copies: 2, maxRecords: 2, maxEpoch: 3 };

    it('keep every acknowledged record with three replicas and two required copies', () => {
      const { states, violation } = searchTailLoss(options);
      expect(violation).toBeUndefined();
      expect(states).toBeGreaterThan(1_000);
    }, 300_000);

    it('lose a record if a shortened log still claims the leader epoch it last matched', () => {
      expect(searchTailLoss({ ...options, checksVerifiedEnd: false }).violation).toMatch(
        /^rule leader-has-acked-records/,
      );
    });
  },
);
