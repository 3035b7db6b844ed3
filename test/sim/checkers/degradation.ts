/**
 * Checks that routing around a broker does no harm. A follower that keeps up leaves the ISR only if
 * enough copies remain (rule sidelining-leaves-enough-copies). No broker is degraded for being slow when
 * every disk is, or restored before it has served its probation (rule degrade-only-outliers).
 */
import { lagMs } from '../../../broker/replication/core/lag.ts';
import { countCopies } from '../../../broker/replication/core/metadata.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { type BrokerImage, emptyImage } from '../../../proto/metadata/image.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { type Checker, Violation } from '../world.ts';

/** Allows for clocks that run fast. */
const clockTolerance = 0.98;

export class DegradationChecker implements Checker {
  readonly name = 'degradation';
  readonly #cluster: SimCluster;
  readonly #seen = new WeakSet<object>();
  /** When each degraded broker was first seen in its current phase. */
  readonly #sinceMs = new Map<number, number>();
  #image = emptyImage;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  check(): void {
    const { image, nodes } = this.#cluster;
    if (image.revision > this.#image.revision) {
      for (const { before, after } of image.brokers.changesSince(this.#image.brokers))
        if (before !== undefined && after !== undefined) this.#checkBroker(before, after);
      this.#image = image;
    }
    if (this.#sinceMs.size === 0) return;
    for (const node of nodes) for (const replica of node.replicas) this.#checkLeader(replica);
  }

  #checkBroker(before: BrokerImage, { nodeId, brokerEpoch, degradation }: BrokerImage): void {
    const { world, swarm } = this.#cluster;
    const previous = before.degradation;
    if (JSON.stringify(previous) === JSON.stringify(degradation)) return;
    if (degradation !== undefined) {
      world.reach(`degraded: ${degradation.cause}`);
      this.#sinceMs.set(nodeId, world.time.now());
      if (degradation.cause === 'slow-disk' && swarm.flushMs > (swarm.slowFlushMs ?? Infinity))
        throw new Violation(
          this.name,
          `rule degrade-only-outliers: broker ${nodeId} is degraded, but every disk is slow`,
        );
      return;
    }
    const servedMs = world.time.now() - (this.#sinceMs.get(nodeId) ?? 0);
    this.#sinceMs.delete(nodeId);
    if (brokerEpoch !== before.brokerEpoch || world.reached.has('quorum recovered')) return;
    if (servedMs < clockTolerance * (previous?.probationMs ?? 0))
      throw new Violation(
        this.name,
        `rule degrade-only-outliers: broker ${nodeId} was restored after ${servedMs} ms`,
      );
  }

  #checkLeader({ state }: PartitionDriver): void {
    const { role, metadata, self } = state;
    if (role.kind !== 'leader') return;
    // Judge a proposal only when it is made. A follower that lagged may catch up afterwards.
    const pending = role.pending && this.#isNew(role.pending) ? role.pending : undefined;
    if (metadata?.degraded === undefined) return;
    const { world } = this.#cluster;
    const { degraded, settings } = metadata;
    const { committed } = role;
    if (role.hasReportedReady && degraded.has(self) && this.#isNew(role))
      world.reach('degraded leader replaced');
    if (pending === undefined || pending.isUncertain) return;
    const isr = pending.proposal.isr.map(({ nodeId }) => nodeId);
    if (isr.some((node) => degraded.has(node) && !committed.isr.includes(node)))
      world.reach('degraded replica needed again');
    const isSidelining = pending.removed.some(
      (node) => degraded.has(node) && lagMs(state, role, node) <= settings.maxLagTimeMs,
    );
    if (!isSidelining) return;
    world.reach('degraded replica sidelined');
    if (
      countCopies(metadata, isr) <
      Math.max(settings.minInsyncReplicas, settings.semiSyncReplicas, 2)
    )
      throw new Violation(
        this.name,
        `rule sidelining-leaves-enough-copies: broker ${self} shrinks an ISR to ${isr.join()}`,
      );
  }

  #isNew(value: object): boolean {
    if (this.#seen.has(value)) return false;
    this.#seen.add(value);
    return true;
  }
}
