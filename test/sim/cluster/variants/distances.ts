/**
 * Puts the nodes and clients at a distance: a preset, or random links, which may keep changing while
 * faults are injected. Distance is not a fault, so the cluster has to converge at the last ones.
 */
import {
  type LinkEnd,
  type NetworkPreset,
  networkPresets,
} from '../../../../tools/testing/network.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { ClusterSwarm } from '../swarm.ts';

const presets = Object.keys(networkPresets) as NetworkPreset[];

export const distanceGoals: readonly string[] = [
  ...presets.map((preset) => `network ${preset}`),
  'network with custom links',
  'link changed while running',
];

export function withDistances(swarm: ClusterSwarm, random: SeededRandom): ClusterSwarm {
  const distances = {
    preset: choose(random, ['local', ...presets] as const),
    customLinks: choose(random, [0, 0, 2, 6]),
    changeEveryMs: choose(random, [0, 0, 300, 1_500]),
  };
  return { ...swarm, distances, network: distances.preset };
}

export class SimDistances {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  #isStopped = false;

  /** Sets the first links. They are drawn only now, because shrinking a run may remove nodes. */
  constructor(cluster: SimCluster) {
    const { world, swarm } = cluster;
    this.#cluster = cluster;
    this.#random = world.random.fork('links');
    if (swarm.distances === undefined) return;
    const { preset, customLinks } = swarm.distances;
    world.reach(`network ${preset}`);
    if (customLinks > 0) world.reach('network with custom links');
    for (let left = customLinks; left > 0; left--) this.#changeLink();
  }

  /** Changes links until `stop` is called. */
  async run(): Promise<void> {
    const { world, swarm } = this.#cluster;
    const everyMs = swarm.distances?.changeEveryMs ?? 0;
    if (everyMs === 0) return;
    for (;;) {
      await world.sleep(1 + this.#random.below(2 * everyMs));
      if (this.#isStopped) return;
      world.reach('link changed while running');
      this.#changeLink();
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  #changeLink(): void {
    const { world, swarm, nodes, network } = this.#cluster;
    const random = this.#random;
    const node = choose(random, nodes).id;
    const peers = nodes.map(({ id }) => id).filter((id) => id !== node);
    const other = choose<LinkEnd>(random, ['client', 'nodes', ...peers]);
    const [from, to] = random.below(2) === 0 ? [node, other] : [other, node];
    // An operator chooses timeouts that leave room for several round trips.
    const maxMs = Math.min(swarm.sessionMs, swarm.electionMs) / 4;
    const roundTrip = Math.min(maxMs, choose(random, [0, 2, 20, 80, 200]));
    const link = {
      ...(random.below(3) === 0
        ? { from, to, delay: roundTrip / 2 }
        : { between: [from, to] as const, roundTrip }),
      jitter: choose(random, [0, 0, roundTrip / 10]),
      bandwidth: choose(random, ['unlimited', 'unlimited', '10MB/s', '1MB/s'] as const),
    };
    world.note(`link ${JSON.stringify(link)}`);
    network.set(link);
  }
}
