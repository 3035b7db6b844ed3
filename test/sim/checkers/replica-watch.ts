/**
 * Scans all running replicas after each event and notifies checkers only of those that changed,
 * which keeps per-event checking cheap.
 */

import type { Role } from '../../../broker/replication/core/state.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import type { LogRead, ReadRange } from '../../../broker/storage/log/log-reader.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import type { Checker } from '../world.ts';

/** The part of a replica that checkers read. */
export type WatchedReplica = Pick<PartitionDriver, 'topicId' | 'partition' | 'state'> & {
  readonly log: {
    readonly integrity: { readonly isDamaged: boolean };
    readonly metadata: { readonly hasTransactions: boolean };
  };
  readonly reader: { read(range: ReadRange): Batches | Promise<Batches> };
};

type Batches = Pick<LogRead, 'buffers'>;

/** The last observed state of a replica in one process. */
export interface SeenReplica {
  /** `topicId/partition`. */
  readonly partitionKey: string;
  readonly node: NodeId;
  /** The node's start, boot and disk counters when the replica was opened. */
  readonly start: number;
  readonly boot: number;
  readonly disk: number;
  readonly driver: WatchedReplica;
  role: Role;
  watermark: number;
  stored: number;
  end: number;
  logStart: number;
  verifiedEpoch: number;
}

export interface ReplicaChange {
  readonly replica: SeenReplica;
  /** The previous observation, or undefined for a newly opened replica. */
  readonly before:
    | Pick<SeenReplica, 'role' | 'watermark' | 'stored' | 'end' | 'logStart'>
    | undefined;
  /** For a newly opened replica, its previous incarnation on this node. */
  readonly earlier: SeenReplica | undefined;
}

export interface ReplicaChecker {
  changed(change: ReplicaChange): void;
}

export class ReplicaWatch implements Checker {
  readonly name = 'replicas';
  readonly #cluster: SimCluster;
  readonly #checkers: readonly ReplicaChecker[];
  readonly #onOpened: (node: SimNode, driver: PartitionDriver) => void;
  readonly #seen = new Map<PartitionDriver, SeenReplica>();
  /** The latest incarnation of each replica, even if its node is down. */
  readonly #last = new Map<string, SeenReplica>();

  /** @param onOpened - Called when a replica is first seen. */
  constructor(
    cluster: SimCluster,
    checkers: (watch: ReplicaWatch) => readonly ReplicaChecker[],
    onOpened: (node: SimNode, driver: PartitionDriver) => void,
  ) {
    this.#cluster = cluster;
    this.#onOpened = onOpened;
    this.#checkers = checkers(this);
  }

  /** Returns the replica's latest incarnation, even if its node is down. */
  latest(partitionKey: string, node: NodeId): SeenReplica | undefined {
    return this.#last.get(`${partitionKey}@${node}`);
  }

  check(): void {
    for (const node of this.#cluster.nodes) {
      const drivers = node.running?.broker?.replicas();
      if (drivers === undefined) continue;
      for (const driver of drivers) this.#observe(node, driver);
    }
  }

  #observe(node: SimNode, driver: PartitionDriver): void {
    const { state } = driver;
    const seen = this.#seen.get(driver);
    if (seen === undefined) {
      this.#track(node, driver);
      this.#onOpened(node, driver);
      return;
    }
    const isSame =
      seen.watermark === state.highWatermark &&
      seen.stored === state.log.storedEnd &&
      seen.end === state.log.logEndOffset &&
      seen.logStart === driver.log.logStartOffset &&
      seen.verifiedEpoch === state.verifiedEpoch &&
      seen.role === state.role;
    if (isSame) return;
    const { role, watermark, stored, end, logStart } = seen;
    const before = { role, watermark, stored, end, logStart };
    seen.role = state.role;
    seen.watermark = state.highWatermark;
    seen.stored = state.log.storedEnd;
    seen.end = state.log.logEndOffset;
    seen.logStart = driver.log.logStartOffset;
    seen.verifiedEpoch = state.verifiedEpoch;
    for (const checker of this.#checkers)
      checker.changed({ replica: seen, before, earlier: undefined });
  }

  #track({ id, starts, boots, disks }: SimNode, driver: PartitionDriver): void {
    const { state, topicId, partition } = driver;
    const replica: SeenReplica = {
      partitionKey: `${topicId}/${partition}`,
      node: id,
      start: starts,
      boot: boots,
      disk: disks,
      driver,
      role: state.role,
      watermark: state.highWatermark,
      stored: state.log.storedEnd,
      end: state.log.logEndOffset,
      logStart: driver.log.logStartOffset,
      verifiedEpoch: state.verifiedEpoch,
    };
    const key = `${replica.partitionKey}@${id}`;
    const earlier = this.#last.get(key);
    this.#seen.set(driver, replica);
    this.#last.set(key, replica);
    for (const checker of this.#checkers) checker.changed({ replica, before: undefined, earlier });
  }
}
