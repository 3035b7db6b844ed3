import { describe, expect, it } from 'vitest';
import { TokenFloors } from '../../../../../broker/api/lock/core/token-floors.ts';

const scope = { topicId: 't', partition: 0, epoch: 1 };

describe('TokenFloors', () => {
  it('ignores a proof that arrives after that of a higher token', () => {
    const floor = new TokenFloors(10).get(scope, 'a');
    floor.admit(2n);
    floor.admit(1n);
    expect([1n, 2n, 3n].map((token) => floor.classify(token))).toEqual([
      'stale',
      'admitted',
      'unverified',
    ]);
  });

  it('needs a new proof in a new leader epoch', () => {
    const floors = new TokenFloors(10);
    floors.get(scope, 'a').admit(1n);
    expect(floors.get({ ...scope, epoch: 3 }, 'a').classify(1n)).toBe('unverified');
  });

  it('discards a proof that was requested before an eviction', () => {
    const floors = new TokenFloors(1);
    const evicted = floors.get(scope, 'a');
    floors.get(scope, 'b');
    evicted.admit(1n);
    expect(floors.get(scope, 'a').classify(1n)).toBe('unverified');
  });
});
