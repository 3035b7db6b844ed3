/**
 * Checks every automatic repair against the metadata from which it started (rule rebuild-one-replica-safely).
 *
 * One commit can hold several decisions, so a condition counts as violated only if it fails both
 * before and after the commit.
 */
import { deltaBetween, type PartitionChange } from '../../../proto/metadata/delta.ts';
import { isStaying, targetReplicas } from '../../../proto/metadata/eligibility.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import { rackPairs } from '../../../proto/metadata/racks.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { type Checker, Violation } from '../world.ts';

/** Allows for a controller's fast clock. */
const clockTolerance = 0.98;

export class RepairChecker implements Checker {
  readonly name = 'repair';
  readonly #cluster: SimCluster;
  /** For how long each broker has been fenced or restarting, in all. */
  readonly #downMs = new Map<NodeId, number>();
  #checkedMs = 0;
  #image = emptyImage;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  check(): void {
    const { image, world } = this.#cluster;
    if (image.revision <= this.#image.revision) return;
    const delta = deltaBetween(this.#image, image);
    const elapsedMs = world.time.now() - this.#checkedMs;
    this.#checkedMs = world.time.now();
    for (const { nodeId, state, degradation } of this.#image.brokers.values())
      if (state === 'fenced' || degradation?.cause === 'restarting')
        this.#downMs.set(nodeId, (this.#downMs.get(nodeId) ?? 0) + elapsedMs);
    for (const { topic, partitions } of delta.topics)
      for (const change of partitions) {
        const problem = this.#findProblem(change, image);
        if (problem === undefined) continue;
        const partition = `${topic.name}/${change.after.partition}`;
        throw new Violation(
          this.name,
          `rule rebuild-one-replica-safely: the repair of ${partition} ${problem}`,
        );
      }
    this.#image = image;
  }

  #findProblem({ before, after }: PartitionChange, image: MetadataImage): string | undefined {
    if (!after.isRepair || before?.partitionEpoch !== after.partitionEpoch - 1) return undefined;
    const target = after.adding.find((node) => !before.adding.includes(node));
    if (target === undefined) return undefined;
    const { world } = this.#cluster;
    world.reach('repair checked');
    const [from, to] = [targetReplicas(before), targetReplicas(after)];
    const lost = from.find((node) => !to.includes(node));
    if (lost === undefined || from.length !== to.length) return 'changes the replication factor';
    if (!after.replicas.includes(lost) && before.removing.length === 0) return 'removes first';
    if (before.leader === undefined) return 'has no leader to copy from';
    if (before.adding.length > 0) return 'replaces a running reassignment';
    const images = [this.#image, image];
    const isReturn =
      before.isr.length === before.replicas.length &&
      rackPairs(image.brokers, from) > (before.rackGoal ?? Infinity) &&
      rackPairs(image.brokers, to) < rackPairs(image.brokers, from);
    const problem = isReturn ? undefined : this.#whyNotLost(lost, images);
    if (problem !== undefined) return problem;
    if (isReturn) world.reach('return to a rack checked');
    if (!images.some((seen) => isStaying(seen, target))) return `copies to unfit broker ${target}`;
    return images.every(isThirdDown) ? 'starts with over a third of the machines down' : undefined;
  }

  #whyNotLost(node: NodeId, images: readonly MetadataImage[]): string | undefined {
    const downMs = this.#downMs.get(node) ?? 0;
    if (downMs < clockTolerance * (this.#cluster.swarm.repairAfterMs ?? 0))
      return `replaces broker ${node} after only ${downMs} ms`;
    const seen = images.map(({ brokers }) => brokers.get(node));
    if (
      seen.every(
        (broker) => broker?.state !== 'fenced' && broker?.degradation?.cause !== 'restarting',
      )
    )
      return `replaces broker ${node}, which is up`;
    const isInMaintenance = seen.every((broker) => broker?.intent !== 'serve');
    return isInMaintenance ? `replaces broker ${node}, which is in maintenance` : undefined;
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
