/**
 * Checks that a partition's final replicas are on different machines (rule one-replica-per-machine). The
 * machines come from the run's configuration, so a name that is lost on its way into the metadata is caught
 * too.
 */

import { targetReplicas } from '../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { machineOf } from '../cluster/variants/machines.ts';
import { type Checker, Violation } from '../world.ts';

export class PlacementChecker implements Checker {
  readonly name = 'placement';
  readonly #cluster: SimCluster;
  #checked: MetadataImage['topics'] | undefined;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  check(): void {
    const { image, swarm, world } = this.#cluster;
    if (image.topics === this.#checked) return;
    this.#checked = image.topics;
    const machinesOf = (nodes: readonly number[]) =>
      new Set(nodes.map((node) => machineOf(swarm, node)));
    for (const { topic, state } of this.#cluster.partitions()) {
      const target = targetReplicas(state);
      if (machinesOf(target).size < target.length)
        throw new Violation(
          this.name,
          `rule one-replica-per-machine: replicas ${target.join()} of ${topic.name}/${state.partition} share a machine`,
        );
      if (machinesOf(state.replicas).size < state.replicas.length)
        world.reach('replica moved within a machine');
      else if (machinesOf(state.adding).has('machine-0'))
        world.reach('replica moved to a shared machine');
    }
  }
}
