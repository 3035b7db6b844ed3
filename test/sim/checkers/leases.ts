/**
 * Checks that a broker with an expired lease acknowledges nothing at `none`, at `leader` or as a
 * fallback (rule no-weak-acks-without-lease, rule broker-leases). This applies from the moment of expiry on
 * the broker's clock, even to requests queued during a pause (rule check-lease-after-stall). The checker
 * wraps `produce` to see every result.
 */
import type { ProduceResult } from '../../../broker/replication/core/effects.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import type { World } from '../world.ts';

/** The broker process that hosts a replica. */
export interface LeasedBroker {
  readonly id: number;
  /** Current time on the broker's own clock. */
  now(): number;
  leaseUntil(): number;
}

export interface ProduceTarget {
  readonly topicId: string;
  readonly partition: number;
  produce: PartitionDriver['produce'];
}

export class LeaseChecker {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  /** Checks all future produce results of the replica. */
  watch(broker: LeasedBroker, replica: ProduceTarget): void {
    const { produce } = replica;
    replica.produce = (write, done) =>
      produce.call(replica, write, (result) => {
        this.#checkResult(broker, replica, write.acks, result);
        done(result);
      });
  }

  #checkResult(
    broker: LeasedBroker,
    { topicId, partition }: ProduceTarget,
    acks: Acks,
    result: ProduceResult,
  ): void {
    if (result.kind === 'failed') {
      if (result.code === 'LEASE_LOST') this.#world.reach('write without a lease rejected');
      return;
    }
    const needsLease = acks === 'none' || acks === 'leader' || result.receipt.isFallback;
    const expiredForMs = broker.now() - broker.leaseUntil();
    if (!needsLease || expiredForMs < 0) return;
    this.#world.fail(
      'lease',
      `node ${broker.id} acknowledged an acks=${acks} write to ${topicId}/${partition} ${expiredForMs.toFixed(3)} ms after its lease expired`,
    );
  }
}
