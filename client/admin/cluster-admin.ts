/** Admin operations on brokers, leaders, replicas, voters and the feature level. */
import {
  adminService,
  type ChangeVoterRequest,
  type DescribeClusterResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';
import type { AdminCalls, RequestOptions } from '../context/admin-calls.ts';
import { withJson } from '../json.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import {
  rejectUnknownOptions,
  validateCount,
  validateNodeId,
  validatePartition,
} from '../validation.ts';
import { findBlockedLeaderships, findBlockedReplicas } from './blockers.ts';
import {
  type DrainProgress,
  fetchObstacles,
  fetchView,
  type RemovalProgress,
} from './reassignments.ts';

/** A registered broker. */
export interface BrokerInfo {
  /** Node ID. */
  readonly nodeId: number;
  /** Client address as `host:port`. */
  readonly address: string;
  /** Rack name, or empty if none is configured. */
  readonly rack: string;
  /** Machine name, or undefined if the broker is a machine of its own. */
  readonly machine?: string | undefined;
  /** Such as `active` or `fenced`, with a suffix during a drain or removal. */
  readonly state: string;
  /** Set while the cluster routes around the broker: `slow-disk`, `full-disk`, `restarting` or `flapping`. */
  readonly degraded?: string | undefined;
  /** Set once that symptom has gone: the whole length of the probation that the broker is serving. */
  readonly probationMs?: number | undefined;
  /** Identifies the broker's current registration. */
  readonly brokerEpoch: number;
  /** Number of partitions that the broker leads. */
  readonly leaders: number;
  /** Number of replicas assigned to the broker. */
  readonly replicas: number;
}

/** A member of the controller quorum. */
export interface VoterInfo {
  /** Node ID. */
  readonly nodeId: number;
  /** Peer address as `host:port`. */
  readonly address: string;
  /** ID of the data directory with which the node joined the quorum. */
  readonly storageId: string;
  /** Whether this is the active controller. */
  readonly isActive: boolean;
  /** Whether the node is still catching up and does not vote yet. */
  readonly isLearner: boolean;
  /** The node's data directory was replaced. It cannot vote until it is added with `replace`. */
  readonly hasLostStorage: boolean;
}

/** The cluster as known to the responding broker. */
export interface ClusterInfo {
  /** The UUID assigned when the cluster was bootstrapped. */
  readonly clusterId: string;
  /** The metadata revision that this description reflects. */
  readonly revision: number;
  /** Node ID of the active controller. If undefined, the description may be stale. */
  readonly controller: number | undefined;
  /** The Raft term of the controller quorum. */
  readonly term: number;
  /** All registered brokers, including fenced ones. */
  readonly brokers: readonly BrokerInfo[];
  /** The voters and learners of the controller quorum. */
  readonly voters: readonly VoterInfo[];
  /** The finalized feature level. */
  readonly featureLevel: number;
  /** Total number of partitions. */
  readonly partitions: number;
  /** Number of partitions without a leader. */
  readonly offlinePartitions: number;
  /** Number of partitions with replicas missing from the ISR. */
  readonly underReplicatedPartitions: number;
  /** Number of partitions whose ISR is smaller than `min.insync.replicas`. */
  readonly underMinIsrPartitions: number;
  /** Number of partitions with two replicas on one machine, because a broker has moved there. */
  readonly colocatedPartitions: number;
  /** Number of partitions that an outage or a removal has left in too few racks. They return by themselves. */
  readonly displacedPartitions: number;
  /** Number of other partitions that could be spread better over racks, such as explicitly assigned ones. */
  readonly poorlySpreadPartitions: number;
}

/** Options for {@link Admin.addVoter}. */
export interface AddVoterOptions extends RequestOptions {
  /**
   * The node's peer address as `host:port`. Required if the node is not a broker.
   *
   * @defaultValue The peer address in the broker's registration.
   */
  readonly address?: string;
  /**
   * Lets the node take the place of a dead voter with the same ID and another data directory.
   *
   * @defaultValue false
   */
  readonly replace?: boolean;
}

/** Options for {@link Admin.electLeader}. */
export interface ElectOptions extends RequestOptions {
  /**
   * The node to elect.
   *
   * @defaultValue The preferred replica, or the best candidate in an unclean election.
   */
  readonly leader?: number;
  /**
   * Allows electing a replica that may lack acknowledged records.
   *
   * @defaultValue false
   */
  readonly unclean?: boolean;
  /**
   * Reports the data loss for each candidate without changing anything.
   *
   * @defaultValue false
   */
  readonly dryRun?: boolean;
  /**
   * Rejects an unclean election with `INVALID_REQUEST` unless all of these nodes are candidates. If
   * the list is not empty, other live replicas are awaited only until the election is 10 s old.
   *
   * @defaultValue []
   */
  readonly expectedCandidates?: readonly number[];
}

/** Options for {@link Admin.reassignPartition}. */
export interface ReassignOptions extends RequestOptions {
  /**
   * Rejects the request with `INVALID_REASSIGNMENT` unless the partition has exactly these replicas
   * in this order. During a reassignment, its target is compared. An empty list skips the check.
   *
   * @defaultValue []
   */
  readonly expectedReplicas?: readonly number[];
  /**
   * Deletes the removed replicas without first verifying a remaining one, although they may have the
   * only intact copy of a batch. With the target of a reassignment that damage holds, lets it finish.
   *
   * @defaultValue false
   */
  readonly force?: boolean;
}

const electOptionNames: Readonly<Record<keyof ElectOptions, true>> = {
  leader: true,
  unclean: true,
  dryRun: true,
  expectedCandidates: true,
  timeoutMs: true,
  signal: true,
};

/** The data loss that electing one replica would cause. */
export interface LossPreviewInfo {
  /** Node ID of the candidate. */
  readonly nodeId: number;
  /** The highest leader epoch whose start the replica's stored log has reached. */
  readonly verifiedEpoch: number;
  /** The offset up to which the replica's log is durable under the topic's flush policy. */
  readonly storedEnd: bigint;
  /** A lower bound on the records lost. Replicas that have not responded may hold more. */
  readonly minRecordsLost: number;
  /** Whether the replica may have lost records that it had acknowledged. */
  readonly suspect: boolean;
  /** The controller's human-readable assessment of the candidate. */
  readonly reason: string;
}

/** The result of {@link Admin.electLeader}. */
export interface ElectionInfo {
  /** The replicas that responded. Empty if the partition already had a leader. */
  readonly candidates: readonly LossPreviewInfo[];
  /** In a dry run, why leadership would not be transferred to the node, such as "is drained". */
  readonly blockedReason?: string | undefined;
}

/** Implements the cluster methods of `Admin`, which documents them. */
export class ClusterAdmin {
  readonly #calls: AdminCalls;
  readonly #metadata: MetadataWatcher;

  constructor(calls: AdminCalls, metadata: MetadataWatcher) {
    this.#calls = calls;
    this.#metadata = metadata;
  }

  async describe(options?: RequestOptions): Promise<ClusterInfo> {
    return toClusterInfo(await this.#calls.call(adminService.describeCluster, {}, options));
  }

  async drain(
    node: number,
    options: RequestOptions & { readonly undo?: boolean } = {},
  ): Promise<DrainProgress> {
    rejectUnknownOptions(options, { undo: true, timeoutMs: true, signal: true }, 'drainBroker');
    const nodeId = validateNodeId(node);
    const { leadersLeft } = await this.#calls.change(
      adminService.drainBroker,
      {
        requestId: this.#calls.requestId(),
        nodeId,
        undo: options.undo ?? false,
      },
      options,
    );
    return { leadersLeft, blockedLeaderships: findBlockedLeaderships(this.#metadata.view, nodeId) };
  }

  async remove(node: number, options?: RequestOptions): Promise<RemovalProgress> {
    const nodeId = validateNodeId(node);
    const { replicasLeft } = await this.#calls.change(
      adminService.removeBroker,
      { requestId: this.#calls.requestId(), nodeId },
      options,
    );
    const context = { calls: this.#calls, metadata: this.#metadata };
    // The removal has started, so a failed metadata refresh must not fail the call.
    const view = await fetchView(context, options).catch(() => this.#metadata.view);
    return {
      replicasLeft,
      blockedReplicas: findBlockedReplicas(
        view,
        nodeId,
        await fetchObstacles(context, view, options),
      ),
    };
  }

  async elect(target: TopicPartition, options: ElectOptions = {}): Promise<ElectionInfo> {
    rejectUnknownOptions(options, electOptionNames, 'electLeader');
    const request = {
      requestId: this.#calls.requestId(),
      topic: target.topic,
      partition: validatePartition(target.partition),
      leader: options.leader === undefined ? undefined : validateNodeId(options.leader),
      unclean: options.unclean ?? false,
      dryRun: options.dryRun ?? false,
      expectedCandidates: (options.expectedCandidates ?? []).map(validateNodeId),
    };
    const { candidates, blockedReason } = await this.#calls.change(
      adminService.electLeader,
      request,
      options,
    );
    return {
      blockedReason,
      candidates: candidates.map(({ nodeId, storedEnd, ...preview }) =>
        withJson({
          nodeId,
          storedEnd: BigInt(storedEnd),
          ...preview,
        }),
      ),
    };
  }

  async reassign(
    target: TopicPartition,
    replicas: readonly number[],
    options: ReassignOptions = {},
  ): Promise<void> {
    rejectUnknownOptions(
      options,
      { expectedReplicas: true, force: true, timeoutMs: true, signal: true },
      'reassignPartition',
    );
    await this.#calls.change(
      adminService.reassignPartition,
      {
        requestId: this.#calls.requestId(),
        topic: target.topic,
        partition: validatePartition(target.partition),
        replicas: replicas.map(validateNodeId),
        expectedReplicas: (options.expectedReplicas ?? []).map(validateNodeId),
        force: options.force === true || undefined,
      },
      options,
    );
  }

  async addVoter(node: number, options: AddVoterOptions = {}): Promise<void> {
    const { address = '', replace } = options;
    await this.#changeVoter({ node, remove: false, address, replace }, options);
  }

  async removeVoter(node: number, options?: RequestOptions): Promise<void> {
    await this.#changeVoter({ node, remove: true, address: '' }, options);
  }

  async transferController(node: number, options?: RequestOptions): Promise<void> {
    await this.#calls.change(
      adminService.transferController,
      { requestId: this.#calls.requestId(), nodeId: validateNodeId(node) },
      options,
    );
  }

  async finalizeFeatures(
    level = 0,
    options?: RequestOptions,
  ): Promise<{ readonly level: number; readonly blockedReason?: string | undefined }> {
    const response = await this.#calls.change(
      adminService.finalizeFeatures,
      { requestId: this.#calls.requestId(), level: validateCount(level, 0, 'feature level') },
      options,
    );
    return { level: response.level, blockedReason: response.blockedReason };
  }

  async #changeVoter(
    change: { readonly node: number } & Omit<ChangeVoterRequest, 'requestId' | 'nodeId'>,
    options?: RequestOptions,
  ): Promise<void> {
    const { node, ...rest } = change;
    await this.#calls.change(
      adminService.changeVoter,
      { requestId: this.#calls.requestId(), nodeId: validateNodeId(node), ...rest },
      options,
    );
  }
}

/** Leaves out the fields that describe only the responding broker. */
export function toClusterInfo(described: DescribeClusterResponse): ClusterInfo {
  const {
    isDiskFull: _disk,
    failedCoordinators: _coordinators,
    failingUploads: _uploads,
    holdingQueues: _queues,
    backup: _backup,
    storage: _storage,
    ...response
  } = described;
  return {
    ...response,
    controller: response.controller,
    brokers: response.brokers,
    voters: response.voters,
  };
}
