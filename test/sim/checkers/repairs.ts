/**
 * Checks every automatic repair against the metadata from which it started (S60).
 *
 * One commit can hold several decisions, so a condition counts as violated only if it fails both
 * before and after the commit.
 */
import { deltaBetween, type PartitionChange } from '../../../proto/metadata/delta.ts';
import { isStaying, targetReplicas } from '../../../proto/metadata/eligibility.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { type Checker, Violation } from '../world.ts';

/** Allows for a controller's fast clock. */
const clockTolerance = 0.98;

export class RepairChecker implements Checker {
  readonly name = 'repair';
  readonly #cluster: SimCluster;
  readonly #fencedAtMs = new Map<NodeId, number>();
  #image = emptyImage;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  check(): void {
    const { image, world } = this.#cluster;
    if (image.revision <= this.#image.revision) return;
    const delta = deltaBetween(this.#image, image);
    for (const { topic, partitions } of delta.topics)
      for (const change of partitions) {
        const problem = this.#findProblem(change, image);
        if (problem === undefined) continue;
        const partition = `${topic.name}/${change.after.partition}`;
        throw new Violation(this.name, `S60 the repair of ${partition} ${problem}`);
      }
    for (const { nodeId, state } of delta.brokers) {
      if (state !== 'fenced') this.#fencedAtMs.delete(nodeId);
      else if (!this.#fencedAtMs.has(nodeId)) this.#fencedAtMs.set(nodeId, world.time.now());
    }
    this.#image = image;
  }

  #findProblem({ before, after }: PartitionChange, image: MetadataImage): string | undefined {
    if (!after.isRepair || before?.partitionEpoch !== after.partitionEpoch - 1) return undefined;
    const target = after.adding.find((node) => !before.adding.includes(node));
    if (target === undefined) return undefined;
    const { world, swarm } = this.#cluster;
    world.reach('repair checked');
    const [from, to] = [targetReplicas(before), targetReplicas(after)];
    const lost = from.find((node) => !to.includes(node));
    if (lost === undefined || from.length !== to.length) return 'changes the replication factor';
    if (!after.replicas.includes(lost) && before.removing.length === 0) return 'removes first';
    if (before.leader === undefined) return 'has no leader to copy from';
    if (before.adding.length > 0) return 'replaces a running reassignment';
    const downMs = world.time.now() - (this.#fencedAtMs.get(lost) ?? Infinity);
    if (downMs < clockTolerance * (swarm.repairAfterMs ?? 0))
      return `replaces broker ${lost} after only ${downMs} ms`;
    const images = [this.#image, image];
    if (images.every(({ brokers }) => brokers.get(lost)?.intent !== 'serve'))
      return `replaces broker ${lost}, which is in maintenance`;
    if (!images.some((seen) => isStaying(seen, target))) return `copies to unfit broker ${target}`;
    return images.every(isThirdDown) ? 'starts with over a third of the machines down' : undefined;
  }
}

function isThirdDown({ brokers, hosting }: MetadataImage): boolean {
  const isUp = new Map<string | NodeId, boolean>();
  for (const { nodeId, machine, state } of brokers.values()) {
    const key = machine ?? nodeId;
    if (state !== 'fenced') isUp.set(key, true);
    else if (hosting.has(nodeId) && !isUp.has(key)) isUp.set(key, false);
  }
  return [...isUp.values()].filter((up) => !up).length > isUp.size / 3;
}
