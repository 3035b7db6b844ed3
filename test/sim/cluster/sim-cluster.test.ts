import { describe, expect, it } from 'vitest';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { nodes, state } from '../../proto/metadata/metadata-builders.ts';
import { World } from '../world.ts';
import { SimCluster } from './sim-cluster.ts';
import { drawClusterSwarm } from './swarm.ts';

describe('simulation check for a partition that cannot safely elect a leader', () => {
  const swarm = drawClusterSwarm(new SeededRandom(1));
  const cluster = new SimCluster(new World(1), swarm);
  const leaderless = { leader: undefined, isr: [], elr: nodes(1), semiSyncMembers: nodes(1, 2, 3) };

  it('is true when the ISR and ELR are empty', () => {
    expect(cluster.hasHalted(state([1, 2, 3], { ...leaderless, elr: [] }))).toBe(true);
    expect(cluster.hasHalted(state([1, 2, 3], leaderless))).toBe(false);
  });

  it('is true when every replica that may hold a semi-sync record may have lost data', () => {
    const lost = { ...leaderless, semiSyncReplicas: 2 };
    expect(cluster.hasHalted(state([1, 2, 3], { ...lost, suspects: nodes(2) }))).toBe(false);
    expect(cluster.hasHalted(state([1, 2, 3], { ...lost, suspects: nodes(2, 3) }))).toBe(true);
  });

  it('is true when faults exceed the tolerated number and any semi-sync replica may have lost data', () => {
    const beyond = new SimCluster(new World(1), { ...swarm, isOverBudget: true });
    const lost = { ...leaderless, semiSyncReplicas: 2, suspects: nodes(2) };
    expect(beyond.hasHalted(state([1, 2, 3], lost))).toBe(true);
  });
});
