/**
 * Rebuilds the replicas of lost brokers on other brokers, and returns displaced partitions to their
 * racks. A repair is an ordinary reassignment that replaces one replica and is marked `isRepair`. It therefore adds before it removes, is throttled,
 * and survives a controller failover.
 *
 * Invariants:
 * 1. Only a lost or displaced replica is replaced, and nothing changes in a wide outage
 *    (rule rebuild-only-lost-brokers).
 * 2. A partition is left alone while it has no leader, or while a reassignment that is not a repair
 *    adds replicas to it (rule rebuild-exemptions).
 * 3. The target is healthy, has room, and keeps the machine and rack rules (rule rebuild-targets).
 * 4. A replica returns to a rack only while all of the partition's replicas are in sync (rule restore-rack-spread).
 */

import { deltaBetween } from '../../../../proto/metadata/delta.ts';
import {
  isDegraded,
  isReassigning,
  isServing,
  isStaying,
  needsOutgoingReplicas,
  targetReplicas,
} from '../../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage } from '../../../../proto/metadata/image.ts';
import { mayHostReplica } from '../../../../proto/metadata/machines.ts';
import { countInRack, rackPairs, rackSpread } from '../../../../proto/metadata/racks.ts';
import type { MetadataRecord } from '../../../../proto/metadata/records.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { runToEnd, type Steps } from '../../../../proto/model/primitives/steps.ts';
import { type Decided, decided, type EventDraft } from '../decision.ts';
import type { AvoidedBrokers } from '../elections/successor.ts';
import { without } from '../partition-state.ts';
import { beginReassignment, revertReassignment } from '../reassignment.ts';
import { remainingBrokers } from '../topics/placement.ts';
import type { DiskBudget } from './disk-budget.ts';
import type { RepairProgress, ReplicaCondition } from './repair-status.ts';
import {
  hasSettled,
  isLost,
  isPostponed,
  isWideOutage,
  lostBrokers,
  type RepairTracker,
} from './repair-tracker.ts';

/** This many repairs run at once, whatever their size. */
const minConcurrent = 10;
/** Up to this many run at once while they are small, so that thousands do not take hours. */
const maxConcurrent = 100;
const smallBatchBytes = 256 * 1024 * 1024;

/** Whether {@link decideRepairs} may have work. It does not scan partitions. */
export function isRepairDue(tracker: RepairTracker, image: MetadataImage): boolean {
  const hasWork =
    tracker.mayBeRepairing || tracker.mayBeDisplaced || lostBrokers(tracker, image).length > 0;
  return tracker.afterMs > 0 && hasWork && !isWideOutage(image);
}

/** The result of a trial round over all partitions, which takes several ticks. */
interface RepairSurvey {
  readonly image: MetadataImage;
  readonly disks: DiskBudget;
  readonly progress: RepairProgress;
  /** The partitions whose repair is running, or could start. */
  readonly shortlist: ReadonlySet<HostedPartition>;
}

/** Finds the few partitions that {@link decideRepairs} must look at, and says what the rest wait for. */
export function surveyRepairs(
  tracker: RepairTracker,
  image: MetadataImage,
  disks: DiskBudget,
  avoided: AvoidedBrokers,
): Steps<RepairSurvey> {
  // Cleared before the first step. The round sets them again, and so do changes made meanwhile.
  tracker.mayHaveRackGoals = tracker.mayBeDisplaced = false;
  const round = new RepairRound(tracker, image, disks.copy(), avoided);
  function* survey(): Steps<RepairSurvey> {
    const { response: progress } = yield* round.decide(allPartitions(image));
    return { image, disks, progress, shortlist: round.shortlist };
  }
  return survey();
}

/**
 * Cancels the repairs that should not finish, and starts new ones. The survey may be outdated, so
 * every rule is checked again on the current image.
 */
export function decideRepairs(
  tracker: RepairTracker,
  image: MetadataImage,
  survey: RepairSurvey,
  avoided: AvoidedBrokers,
): Decided<RepairProgress> {
  if (!isRepairDue(tracker, image)) return decided(new Map());
  const partitions = currentShortlist(survey, image);
  tracker.mayBeRepairing = partitions.some(isBeingRepaired);
  const round = new RepairRound(tracker, image, survey.disks, avoided);
  return { ...runToEnd(round.decide(partitions)), response: survey.progress };
}

function* allPartitions(image: MetadataImage): Iterable<HostedPartition> {
  for (const topic of image.topics.values())
    for (const partition of topic.partitions.values()) yield { topic, partition };
}

/** The current state of the shortlist, and of every partition that has changed since the survey. */
function currentShortlist(survey: RepairSurvey, image: MetadataImage): HostedPartition[] {
  const unchanged = [...survey.shortlist].flatMap(({ topic: { topicId }, partition }) => {
    const topic = image.topics.get(topicId);
    return topic?.partitions.get(partition.partition) === partition ? { topic, partition } : [];
  });
  const changed = deltaBetween(survey.image, image).topics.flatMap(({ topic, partitions }) =>
    partitions.map(({ after }) => ({ topic, partition: after })),
  );
  return [...unchanged, ...changed];
}

function isBeingRepaired({ partition }: HostedPartition): boolean {
  return partition.isRepair === true && partition.adding.length > 0;
}

/** A broker that may take a replica, and the number of the other replicas in its rack. */
interface Candidate {
  readonly nodeId: NodeId;
  readonly sameRack: number;
}

/** One pass over the partitions. It changes each at most once. */
class RepairRound {
  readonly shortlist = new Set<HostedPartition>();
  readonly #tracker: RepairTracker;
  readonly #image: MetadataImage;
  readonly #disks: DiskBudget;
  readonly #avoided: AvoidedBrokers;
  readonly #lost: readonly NodeId[];
  readonly #records: MetadataRecord[] = [];
  readonly #events: EventDraft[] = [];
  readonly #progress = new Map<NodeId, Map<ReplicaCondition, number>>();
  /** The replicas that this round has given to each broker, or taken from it. */
  readonly #added = new Map<NodeId, number>();
  /** Cached by replica list, because thousands of blocked partitions share a few lists. */
  readonly #candidates = new Map<string, readonly Candidate[]>();
  readonly #running = { count: 0, bytes: 0 };

  constructor(
    tracker: RepairTracker,
    image: MetadataImage,
    disks: DiskBudget,
    avoided: AvoidedBrokers,
  ) {
    this.#tracker = tracker;
    this.#image = image;
    this.#disks = disks;
    this.#avoided = avoided;
    this.#lost = lostBrokers(tracker, image);
  }

  *decide(partitions: Iterable<HostedPartition>): Steps<Decided<RepairProgress>> {
    const running: HostedPartition[] = [];
    const damaged: HostedPartition[] = [];
    const displaced: HostedPartition[] = [];
    for (const hosted of partitions) {
      if (isBeingRepaired(hosted)) running.push(hosted);
      else if (this.#lost.some((node) => hosted.partition.replicas.includes(node)))
        damaged.push(hosted);
      else if (this.#isDisplaced(hosted)) displaced.push(hosted);
      yield 1;
    }
    for (const hosted of running) {
      this.shortlist.add(hosted);
      this.#count(hosted, this.#review(hosted));
    }
    for (const hosted of damaged.sort(byUrgency)) {
      this.#count(hosted, this.#start(hosted));
      yield 1;
    }
    for (const hosted of displaced.sort(byUrgency)) {
      this.#startReturn(hosted);
      yield 2;
    }
    return decided(this.#progress, this.#records, this.#events);
  }

  #isDisplaced({ partition }: HostedPartition): boolean {
    if (partition.rackGoal === undefined) return false;
    const isDisplaced = rackSpread(this.#image.brokers, partition) === 'displaced';
    this.#tracker.mayHaveRackGoals = true;
    this.#tracker.mayBeDisplaced ||= isDisplaced;
    return isDisplaced;
  }

  /** Cancels a running repair, or lets it continue. */
  #review(hosted: HostedPartition): ReplicaCondition {
    const { leader, adding } = hosted.partition;
    if (leader === undefined) return 'leaderless';
    const reason = this.#reasonToCancel(hosted);
    if (reason !== undefined) {
      this.#apply(revertReassignment(this.#image, hosted, reason, this.#avoided));
      return 'queued';
    }
    if (!adding.every((node) => isServing(this.#image, node))) return 'target-down';
    return this.#takeSlot(hosted);
  }

  #reasonToCancel({ partition }: HostedPartition): string | undefined {
    const { adding, removing, isr, replicas, rackGoal } = partition;
    const pairsWithout = (nodes: readonly NodeId[]): number =>
      rackPairs(this.#image.brokers, without(replicas, nodes));
    const isReturn = rackGoal !== undefined && pairsWithout(removing) < pairsWithout(adding);
    const isWanted = isReturn || removing.some((node) => this.#lost.includes(node));
    if (!isWanted && removing.length > 0 && removing.every((node) => isr.includes(node)))
      return 'the replica that was being rebuilt is back in sync';
    if (adding.some((node) => this.#lost.includes(node))) return 'the target of the repair is lost';
    if (adding.some((node) => this.#disks.isNearlyFull(node)))
      return 'the target of the repair is running out of disk space';
    return undefined;
  }

  /** Starts to replace the partition's first lost replica, unless something prevents it. */
  #start(hosted: HostedPartition): ReplicaCondition {
    const { topic, partition } = hosted;
    if (partition.leader === undefined) return 'leaderless';
    if (partition.adding.length > 0) return 'reassigning';
    if (isPostponed(this.#tracker, hosted)) return 'postponed';
    const replicas = targetReplicas(partition);
    const lost = replicas.find((node) => this.#lost.includes(node));
    const isShrinking = partition.removing.length > 0;
    // A reassignment that has added its replicas is replaced only if it cannot finish.
    const isStuck = isShrinking && needsOutgoingReplicas(topic, partition);
    if (isShrinking && !isStuck && partition.isRepair) return 'rebuilding';
    if (lost === undefined || (isShrinking && !isStuck)) return 'reassigning';
    const reason = `rebuilding a replica of broker ${lost}`;
    return this.#replace(hosted, lost, this.#candidatesFor(replicas, lost), reason);
  }

  /** Starts to move a replica from the most used rack to one that has at least two fewer. */
  #startReturn(hosted: HostedPartition): void {
    const { leader, replicas, isr } = hosted.partition;
    if (leader === undefined || isReassigning(hosted.partition)) return;
    if (isr.length < replicas.length || isPostponed(this.#tracker, hosted)) return;
    const inRack = (node: NodeId): number => countInRack(this.#image.brokers, replicas, node);
    const [from = leader] = replicas.toSorted(
      (a, b) => inRack(b) - inRack(a) || this.#load(b) - this.#load(a),
    );
    const candidates = this.#candidatesFor(replicas, from).filter(
      ({ nodeId }) => inRack(nodeId) < inRack(from) - 1 && hasSettled(this.#tracker, nodeId),
    );
    this.#replace(hosted, from, candidates, 'restoring the spread over racks');
  }

  #replace(
    hosted: HostedPartition,
    from: NodeId,
    candidates: readonly Candidate[],
    reason: string,
  ): ReplicaCondition {
    const target = this.#chooseTarget(hosted, candidates);
    if (typeof target === 'string') return target;
    const repaired = targetReplicas(hosted.partition).map((node) =>
      node === from ? target : node,
    );
    const origin = { kind: 'repair', reason } as const;
    this.#apply(beginReassignment(this.#image, hosted, repaired, this.#avoided, origin));
    this.#added.set(target, (this.#added.get(target) ?? 0) + 1);
    this.#added.set(from, (this.#added.get(from) ?? 0) - 1);
    this.#disks.reserve(target, hosted);
    return this.#takeSlot(hosted);
  }

  /** Picks a broker in the least used rack, and then the one with the fewest replicas. */
  #chooseTarget(
    hosted: HostedPartition,
    candidates: readonly Candidate[],
  ): NodeId | ReplicaCondition {
    const bytes = this.#disks.sizeOf(hosted);
    if (!this.#hasSlot(bytes ?? 0)) return 'queued';
    if (candidates.length === 0) return 'no-machine';
    if (hosted.partition.replicas.length >= limits.maxReplicationFactor) return 'replica-limit';
    const healthy = candidates.filter(({ nodeId }) => this.#isHealthy(nodeId));
    if (healthy.length === 0) return 'no-healthy-target';
    if (bytes === undefined) return 'unmeasured';
    const [best] = healthy
      .filter(({ nodeId }) => this.#disks.hasRoom(nodeId, bytes))
      .sort((a, b) => a.sameRack - b.sameRack || this.#load(a.nodeId) - this.#load(b.nodeId));
    return best?.nodeId ?? 'no-room';
  }

  #load(node: NodeId): number {
    return (this.#image.hosting.get(node)?.replicas ?? 0) + (this.#added.get(node) ?? 0);
  }

  #candidatesFor(replicas: readonly NodeId[], from: NodeId): readonly Candidate[] {
    const key = `${from} ${replicas.join()}`;
    return this.#candidates.getOrInsertComputed(key, () => this.#findCandidates(replicas, from));
  }

  /**
   * Lists the brokers that the machine and rack rules allow. Rack diversity drops only if no broker
   * that would keep it is left. One that is merely unavailable is waited for, because its condition
   * passes and the placement stays.
   */
  #findCandidates(replicas: readonly NodeId[], lost: NodeId): readonly Candidate[] {
    const { brokers } = this.#image;
    const others = without(replicas, [lost]);
    const all = remainingBrokers(this.#image)
      .filter(({ nodeId }) => !isLost(this.#tracker, this.#image, nodeId))
      .filter(({ nodeId }) => mayHostReplica(brokers, others, nodeId))
      .map(({ nodeId }) => ({ nodeId, sameRack: countInRack(brokers, others, nodeId) }));
    const allowed = Math.max(
      countInRack(brokers, others, lost),
      Math.min(...all.map(({ sameRack }) => sameRack)),
    );
    return all.filter(({ sameRack }) => sameRack <= allowed);
  }

  #isHealthy(node: NodeId): boolean {
    const image = this.#image;
    return isStaying(image, node) && !isDegraded(image, node) && this.#disks.hasReported(node);
  }

  #hasSlot(bytes: number): boolean {
    const { count, bytes: runningBytes } = this.#running;
    return count < (runningBytes + bytes <= smallBatchBytes ? maxConcurrent : minConcurrent);
  }

  #takeSlot(hosted: HostedPartition): 'rebuilding' {
    this.shortlist.add(hosted);
    this.#running.count++;
    this.#running.bytes += this.#disks.sizeOf(hosted) ?? 0;
    return 'rebuilding';
  }

  #apply([records, events]: readonly [MetadataRecord[], EventDraft[]]): void {
    this.#records.push(...records);
    this.#events.push(...events);
  }

  #count({ partition }: HostedPartition, condition: ReplicaCondition): void {
    for (const node of this.#lost) {
      if (!partition.replicas.includes(node)) continue;
      const counts = this.#progress.get(node) ?? new Map<ReplicaCondition, number>();
      this.#progress.set(node, counts.set(condition, (counts.get(condition) ?? 0) + 1));
    }
  }
}

/** Puts the partitions with the fewest in-sync copies first, and then those of the coordinators. */
function byUrgency(a: HostedPartition, b: HostedPartition): number {
  return (
    a.partition.isr.length - b.partition.isr.length ||
    Number(b.topic.isInternal) - Number(a.topic.isInternal)
  );
}
