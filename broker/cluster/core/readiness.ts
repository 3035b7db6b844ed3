/**
 * Decides when a starting node is ready: once its replicas and its vote are back
 * (rule ready-when-replicas-are-back). A rolling restart that is paced by `/readyz` then never stops the
 * next node too early.
 *
 * What has come back is never waited for again. Otherwise one node's failure could make the others
 * unready, and a load balancer would drop them all.
 */

import { deltaBetween } from '../../../proto/metadata/delta.ts';
import {
  canElectFromIsr,
  isDegraded,
  isLeaving,
  isSidelined,
  needsOutgoingReplicas,
} from '../../../proto/metadata/eligibility.ts';
import {
  type HostedPartition,
  type MetadataImage,
  partitionIdOf,
  partitionsOn,
  type TopicImage,
} from '../../../proto/metadata/image.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import {
  type NodeId,
  partitionKey,
  type StorageId,
  type TopicIdPartition,
} from '../../../proto/model/ids.ts';

/** Tracks the replicas that have not been in their ISR since the broker started. */
export class StartupCatchUp {
  readonly #self: NodeId;
  readonly #hasCopiedBacklog: (replica: TopicIdPartition) => boolean;
  #image: MetadataImage;
  readonly #behind = new Map<string, TopicIdPartition>();
  /**
   * Those of them that have a leader or are about to elect one. The others may need nodes
   * that start only once this one is ready.
   */
  readonly #blocking = new Set<string>();

  /** `image` must contain the broker's registration. */
  constructor(
    self: NodeId,
    image: MetadataImage,
    hasCopiedBacklog: (replica: TopicIdPartition) => boolean,
  ) {
    this.#self = self;
    this.#hasCopiedBacklog = hasCopiedBacklog;
    this.#image = image;
    for (const replica of partitionsOn(image, self).map(partitionIdOf))
      this.#behind.set(partitionKey(replica.topicId, replica.partition), replica);
    for (const key of this.#behind.keys()) this.#check(key);
  }

  /** Checks only the changed partitions if it can, because thousands rejoin in hundreds of changes. */
  onImage(image: MetadataImage): void {
    const before = this.#image;
    this.#image = image;
    if (this.#behind.size === 0) return;
    const { topics } = deltaBetween(before, image);
    const mayAffectAll =
      isDegraded(image, this.#self) ||
      image.brokers !== before.brokers ||
      image.partitionCount !== before.partitionCount ||
      image.topicIds !== before.topicIds ||
      topics.some(({ topic }) => topic.settings !== before.topics.get(topic.topicId)?.settings);
    const changed = topics.flatMap(({ topic, partitions }) =>
      partitions.map(({ after }) => partitionKey(topic.topicId, after.partition)),
    );
    for (const key of mayAffectAll ? this.#behind.keys() : changed) this.#check(key);
  }

  #check(key: string): void {
    const replica = this.#behind.get(key);
    if (replica === undefined) return;
    const topic = this.#image.topics.get(replica.topicId);
    const partition = topic?.partitions.get(replica.partition);
    this.#blocking.delete(key);
    if (topic === undefined || partition === undefined || !this.#isAwaited({ topic, partition }))
      this.#behind.delete(key);
    else if (partition.leader !== undefined || canElectFromIsr(partition)) this.#blocking.add(key);
  }

  #isAwaited(hosted: HostedPartition): boolean {
    if (!isBehind(hosted.topic, hosted.partition, this.#self)) return false;
    if (!isSidelined(this.#image, hosted, this.#self)) return true;
    // A sidelined replica is kept out of the ISR, and rejoins when the next node stops. It cannot
    // do that while its disk is full, or while it is still refilling, which can itself slow a disk.
    const degradation = this.#image.brokers.get(this.#self)?.degradation;
    const isFull = degradation?.cause === 'full-disk' && !degradation.isOnProbation;
    return isFull || !this.#hasCopiedBacklog(partitionIdOf(hosted));
  }

  /** The reasons why the broker is not ready; empty once it has caught up. */
  reasons(): string[] {
    const count = this.#blocking.size;
    return count === 0 ? [] : [`catching up: ${count} of its replicas are not in sync yet`];
  }
}

/** Whether the replica is out of sync, unless a reassignment is adding it or no longer needs it. */
function isBehind(topic: TopicImage, state: PartitionState, self: NodeId): boolean {
  const { replicas, isr, adding } = state;
  const isReassigning =
    adding.includes(self) || (isLeaving(state, self) && !needsOutgoingReplicas(topic, state));
  return replicas.includes(self) && !isr.includes(self) && !isReassigning;
}

/** What a node's own controller knows about its part in the quorum. */
export interface ControllerProgress {
  /** Its Raft log held no voter set when the process started, as on a new disk. */
  readonly startedEmpty: boolean;
  /** Whether the voter set in its Raft log includes it. */
  readonly isVoter: boolean;
  /** It has had everything that an active controller committed, at some time since it started. */
  readonly hasCaughtUp: boolean;
  /** Its Raft log has lost entries, so it may not vote. */
  readonly isDamaged: boolean;
}

/** Why a node's vote does not count. */
export interface MissingVote {
  readonly reason: string;
  /** Whether it takes a command, which `reason` names, instead of time. */
  readonly needsRepair: boolean;
}

export interface VotingNode {
  readonly nodeId: NodeId;
  readonly storageId: StorageId;
  /** The node IDs in its `quorum` setting. */
  readonly configuredVoters: readonly NodeId[];
}

/**
 * Follows a broker's place in the voter set. It reads the metadata, because a controller that is
 * not a voter receives nothing through Raft.
 */
export class BrokerVote {
  readonly #node: VotingNode;
  #listed: 'this-storage' | 'other-storage' | 'no' = 'no';
  /**
   * Set while the quorum has a vacancy for this node: the number of voters that ends it. A
   * replacement removes the old voter first, and the node must stay unready until it is added.
   */
  #fullVoterCount: number | undefined;

  constructor(node: VotingNode, controller: ControllerProgress | undefined) {
    this.#node = node;
    if (controller?.startedEmpty === true && node.configuredVoters.includes(node.nodeId))
      this.#fullVoterCount = node.configuredVoters.length;
  }

  /** Takes the voters of each image from the broker's registration on. */
  onVoters(members: MetadataImage['voters']): void {
    const voters = members.filter(({ isLearner }) => !isLearner);
    const own = voters.find(({ nodeId }) => nodeId === this.#node.nodeId);
    if (own === undefined) {
      this.#listed = 'no';
      if (voters.length >= (this.#fullVoterCount ?? 0)) this.#fullVoterCount = undefined;
    } else if (own.storageId === this.#node.storageId) {
      this.#listed = 'this-storage';
      this.#fullVoterCount = undefined;
    } else if (this.#listed !== 'other-storage') {
      this.#listed = 'other-storage';
      this.#fullVoterCount = voters.length;
    }
  }

  /** Undefined if the node votes, or is not meant to. `controller` is absent without that role. */
  missing(controller: ControllerProgress | undefined): MissingVote | undefined {
    const { nodeId } = this.#node;
    if (controller === undefined) return this.#listed === 'no' ? undefined : lacksRole(nodeId);
    if (this.#listed === 'this-storage') return awaitedVote(controller);
    if (this.#listed === 'other-storage')
      return repair(`this voter has lost its storage; run "highwater cluster replace ${nodeId}"`);
    if (this.#fullVoterCount === undefined) return undefined;
    return repair(
      `this node is not in the voter set; run "highwater cluster voters add ${nodeId}", or restart it with roles=broker`,
    );
  }
}

/** Like `BrokerVote.missing`, for a controller-only node. It has no use unless it votes. */
export function missingControllerVote(
  nodeId: NodeId,
  controller: ControllerProgress,
): MissingVote | undefined {
  if (controller.isVoter || controller.isDamaged) return awaitedVote(controller);
  const add = `"highwater cluster voters add ${nodeId} --address HOST:PORT"`;
  return repair(
    controller.startedEmpty && !controller.hasCaughtUp
      ? `this controller has new storage; run "highwater cluster replace ${nodeId}" if it replaces a voter, or else ${add}`
      : `this controller is not in the voter set; stop it, or run ${add}`,
  );
}

function awaitedVote({ isDamaged, hasCaughtUp }: ControllerProgress): MissingVote | undefined {
  if (hasCaughtUp && !isDamaged) return undefined;
  const reason = isDamaged
    ? 'no vote yet: waiting for an active controller to restore the damaged Raft log'
    : 'no vote yet: not caught up with an active controller';
  return { reason, needsRepair: false };
}

function lacksRole(nodeId: NodeId): MissingVote {
  return repair(
    `this voter lacks the controller role; restart it with both roles, or run "highwater cluster voters remove ${nodeId}"`,
  );
}

function repair(advice: string): MissingVote {
  return { reason: `no vote: ${advice}`, needsRepair: true };
}
