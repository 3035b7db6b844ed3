import { describe, expect, it } from 'vitest';
import { trackVoterFeatureLevels } from '../../../controller/api/admin-handlers.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';

describe('trackVoterFeatureLevels', () => {
  it('learns the feature level of a controller-only voter from its link handshake', async () => {
    const world = createMemoryWorld();
    const first = await world.node(1, { identity: { maxFeatureLevel: 3 } });
    const second = await world.node(2, { identity: { maxFeatureLevel: 2 } });
    const voters = [first.identity];
    const levels = trackVoterFeatureLevels(first.endpoint, first.identity, () => voters);
    const maxLevels = () => levels().map(({ maxFeatureLevel }) => maxFeatureLevel);
    expect(maxLevels()).toEqual([3]);
    voters.push(second.identity);
    expect(maxLevels()).toEqual([3, undefined]);
    first.endpoint.open(second.address, 'raft', {
      onFrame: () => undefined,
      onClose: () => undefined,
    });
    await world.until(() => maxLevels()[1] === 2);
    await world.close();
  });
});
