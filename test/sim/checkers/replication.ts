/** Invariants of leadership, the ISR, the high watermark and log truncation. */

import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { Violation, type World } from '../world.ts';
import { isFromBeforeLoss, LossTracker } from './losses.ts';
import type { ReplicaChange, ReplicaChecker, ReplicaWatch, SeenReplica } from './replica-watch.ts';

/** Checks that leadership of a partition is assumed at most once per leader epoch (rule one-leader-per-epoch). */
export class SingleLeaderChecker implements ReplicaChecker {
  readonly #leaders = new Map<string, string>();
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  changed({ replica, before }: ReplicaChange): void {
    const { role, partitionKey, node, start } = replica;
    if (role.kind !== 'leader' || before?.role === role) return;
    this.#world.reach('leader-begins');
    const key = `${partitionKey} ${role.epoch}`;
    const process = `node ${node} start ${start}`;
    const known = this.#leaders.get(key);
    if (known !== undefined) {
      throw new Violation('one-leader', `${process} leads ${key}, which ${known} led`);
    }
    this.#leaders.set(key, process);
  }
}

/** A partition's committed state in the newest metadata image. */
export type CommittedPartition = Pick<
  PartitionState,
  'leader' | 'leaderEpoch' | 'isr' | 'elr' | 'electionCause'
> &
  Partial<Pick<PartitionState, 'uncleanEpoch' | 'unconfirmed'>>;

export type CommittedPartitions = (partitionKey: string) => CommittedPartition | undefined;

/**
 * Checks that the current leader waits for every member of the committed ISR
 * (rule maximal-isr-covers-committed). Otherwise a member could be elected without all acknowledged
 * records.
 */
export class MaximalIsrChecker implements ReplicaChecker {
  readonly #partitions: CommittedPartitions;

  constructor(partitions: CommittedPartitions) {
    this.#partitions = partitions;
  }

  changed({ replica }: ReplicaChange): void {
    const { role, partitionKey, node } = replica;
    if (role.kind !== 'leader') return;
    const committed = this.#partitions(partitionKey);
    const isCurrent = committed?.leader === node && committed.leaderEpoch === role.epoch;
    if (!isCurrent) return;
    const waitedFor = maximalIsr(replica);
    const missing = committed.isr.find((member) => !waitedFor.includes(member));
    if (missing !== undefined)
      throw new Violation(
        'maximal-isr',
        `node ${node} ${partitionKey} waits for ${waitedFor.join()}, node ${missing} is in sync too`,
      );
  }
}

/**
 * Returns the replicas that a leader must wait for: the committed ISR and any pending additions.
 */
function maximalIsr({ role }: Pick<SeenReplica, 'role'>): SeenReplica['node'][] {
  if (role.kind !== 'leader') return [];
  return [...role.committed.isr, ...(role.pending?.maximalIsr ?? [])];
}

/** Looks up a replica's latest incarnation, and whether the controller has registered it. */
export interface KnownReplicas {
  latest(partitionKey: string, node: NodeId): SeenReplica | undefined;
  isRegistered(replica: SeenReplica): boolean;
}

/**
 * Checks that every ISR and ELR member stores all committed records, because the controller may
 * elect any of them without consulting the others (rule isr-has-acked-records).
 */
export class CandidateChecker implements ReplicaChecker {
  readonly #partitions: CommittedPartitions;
  readonly #replicas: KnownReplicas;
  readonly #losses: LossTracker;
  /** Peak high watermark of each partition. */
  readonly #watermarks = new Map<string, number>();

  constructor(
    partitions: CommittedPartitions,
    replicas: KnownReplicas,
    losses = new LossTracker(),
  ) {
    this.#partitions = partitions;
    this.#replicas = replicas;
    this.#losses = losses;
    losses.onLoss((partitionKey, from) => {
      this.#watermarks.set(partitionKey, Math.min(from, this.#watermarks.get(partitionKey) ?? 0));
    });
  }

  changed({ replica, earlier }: ReplicaChange): void {
    const { partitionKey } = replica;
    const known = this.#watermarks.get(partitionKey) ?? 0;
    // A replica recreated within one process has lost its log without becoming suspect.
    const isRecreated = earlier?.start === replica.start;
    const watermark = Math.max(known, this.#losses.survivingOffset(replica, replica.watermark));
    if (watermark === known && !isRecreated) return;
    this.#watermarks.set(partitionKey, watermark);
    const committed = this.#partitions(partitionKey);
    // After quorum recovery the ISR and ELR are known to be stale, so the election polls all
    // replicas.
    if (committed === undefined || committed.electionCause === 'operator') return;
    if (this.#losses.isImpending(partitionKey, committed.uncleanEpoch)) return;
    for (const member of [...committed.isr, ...committed.elr]) {
      if (committed.unconfirmed?.includes(member) === true) continue;
      const candidate = this.#replicas.latest(partitionKey, member);
      if (candidate === undefined) continue;
      const { storedEnd } = candidate.driver.state.log;
      if (storedEnd >= watermark || !this.#replicas.isRegistered(candidate)) continue;
      throw new Violation(
        'candidates',
        `node ${member} may be elected for ${partitionKey} with ${storedEnd} of ${watermark} committed records`,
      );
    }
  }
}

type WasMovedAfter = (partitionKey: string, node: number, partitionEpoch: number) => boolean;

/**
 * Checks that the high watermark never decreases, stays within the log, and never exceeds the
 * stored offset of a maximal ISR member, running or not (rule watermarks-are-ordered). A leader may still
 * count a member's previous log until it learns that the member was reassigned or restarted on an empty
 * disk.
 */
export class WatermarkChecker implements ReplicaChecker {
  readonly #watch: Pick<ReplicaWatch, 'latest'>;
  readonly #wasMovedAfter: WasMovedAfter;
  readonly #losses: LossTracker;
  /** Highest stored offset of a replica's previous logs, by `topicId/partition@node`. */
  readonly #storedEarlier = new Map<string, number>();

  constructor(
    watch: Pick<ReplicaWatch, 'latest'>,
    wasMovedAfter: WasMovedAfter = () => false,
    losses = new LossTracker(),
  ) {
    this.#watch = watch;
    this.#wasMovedAfter = wasMovedAfter;
    this.#losses = losses;
  }

  changed({ replica, before, earlier }: ReplicaChange): void {
    const { driver, watermark, end, node, partitionKey } = replica;
    if (earlier !== undefined && earlier.stored > this.#hadStored(partitionKey, node))
      this.#storedEarlier.set(`${partitionKey}@${node}`, earlier.stored);
    const where = `node ${node} ${partitionKey}`;
    if (watermark > end)
      throw new Violation('watermark', `${where}: ${watermark} above the log's end ${end}`);
    if (before !== undefined && watermark < before.watermark && !mayGoBack(replica, before))
      throw new Violation('watermark', `${where}: back from ${before.watermark} to ${watermark}`);
    const { role } = replica;
    const hasRisen = before?.role === role && watermark > before.watermark;
    if (role.kind !== 'leader' || !hasRisen) return;
    // This leader is unaware of an unclean election, after which followers truncate what they
    // reported.
    if (this.#losses.lostFrom(partitionKey, role.epoch) < Infinity) return;
    for (const member of maximalIsr(replica)) {
      const other = this.#watch.latest(partitionKey, member);
      if (other === undefined || other.driver.state.log.storedEnd >= watermark) continue;
      const wasMoved = this.#wasMovedAfter(partitionKey, member, role.committed.partitionEpoch);
      const counted = role.followers.get(member)?.brokerEpoch ?? Infinity;
      const known = driver.state.metadata?.replicas.find(({ nodeId }) => nodeId === member);
      const isRestartUnnoticed =
        counted < other.driver.state.brokerEpoch && known?.brokerEpoch === counted;
      if ((wasMoved || isRestartUnnoticed) && this.#hadStored(partitionKey, member) >= watermark)
        continue;
      const { storedEnd } = other.driver.state.log;
      throw new Violation(
        'watermark',
        `${where}: ${watermark}, but node ${member} stored ${storedEnd}`,
      );
    }
  }

  #hadStored(partitionKey: string, node: number): number {
    return this.#storedEarlier.get(`${partitionKey}@${node}`) ?? 0;
  }
}

/** Whether the replica's stored records are guaranteed to survive a restart. */
type Survives = (replica: SeenReplica, reopened: SeenReplica) => boolean;

/**
 * Checks that a replica never truncates below its high watermark, except after an unclean election
 * (rule committed-records-stay), and that stored records survive a restart, unless the disk was replaced or
 * the topic does not flush (rule flush-before-send).
 */
export class TruncationChecker implements ReplicaChecker {
  readonly #world: World;
  readonly #survives: Survives;

  constructor(world: World, survives: Survives) {
    this.#world = world;
    this.#survives = survives;
  }

  changed({ replica, before, earlier }: ReplicaChange): void {
    const { node, partitionKey, end } = replica;
    if (before !== undefined && end < before.end) this.#world.reach('log truncated');
    if (
      before !== undefined &&
      end < before.end &&
      end < before.watermark &&
      !mayGoBack(replica, before)
    )
      throw new Violation(
        'truncation',
        `node ${node} truncated ${partitionKey} to ${end}, below its high watermark ${before.watermark}`,
      );
    if (earlier === undefined || end >= earlier.stored || !this.#survives(earlier, replica)) return;
    throw new Violation(
      'stored-survives',
      `node ${node} reopened ${partitionKey} with end offset ${end}, but process ${earlier.start} had stored ${earlier.stored}`,
    );
  }
}

/**
 * Whether the replica may fall below its high watermark. An empty follower loses nothing by
 * adopting a lower start offset from its leader (rule retention-and-resets). One that has missed a compacted
 * transaction marker copies the log again; `CandidateChecker` verifies that it is not electable.
 */
function mayGoBack(
  { role, end, driver }: SeenReplica,
  before: Pick<SeenReplica, 'logStart' | 'end'>,
): boolean {
  const { metadata, log } = driver.state;
  // Use the core's start offset, because storage may apply a reset some events later.
  const staysEmpty = before.logStart === before.end && log.logStartOffset === end;
  const isRecopying =
    driver.log.metadata.hasTransactions &&
    metadata?.settings.isCompacted === true &&
    end === log.logStartOffset;
  return (
    (role.kind === 'follower' && (staysEmpty || isRecopying)) || isFromBeforeLoss(driver.state)
  );
}
