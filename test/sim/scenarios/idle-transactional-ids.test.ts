import { describe, it } from 'vitest';
import {
  expectIdleIdKeepsConnection,
  expectIdleIdsFence,
  expectIdleIdsListedUntilExpiry,
} from './idle-transactional-ids.ts';

describe('idle transactional IDs', { tags: 'slow' }, () => {
  it.each(['nothing', 'failover', 'restart'] as const)(
    'fence replaced producers of both protocols, with %s in between',
    expectIdleIdsFence,
  );

  it("remember their producer's newest connection", expectIdleIdKeepsConnection);

  it('are listed until they expire', expectIdleIdsListedUntilExpiry);
});
