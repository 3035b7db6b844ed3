/** Brokers, leaders, replicas, voters and features. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { withJson } from '../json.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import {
  rejectUnknownOptions,
  validateCount,
  validateNodeId,
  validatePartition,
} from '../validation.ts';
import type { AdminCalls, CallLimits } from './admin-calls.ts';
import { checkExpectedCandidates } from './expected-candidates.ts';
import { fullDisks } from './full-disks.ts';
import {
  type HeldLeadership,
  type KeptReplica,
  keptReplicas,
  withoutSuccessor,
} from './held-up.ts';
import { viewAtLeast } from './reassignments.ts';

export interface BrokerInfo {
  readonly node: number;
  readonly address: string;
  readonly rack: string;
  readonly state: string;
  readonly brokerEpoch: number;
  readonly leaders: number;
  readonly replicas: number;
}

export interface VoterInfo {
  readonly node: number;
  readonly address: string;
  readonly storageId: string;
  readonly isActive: boolean;
  readonly isLearner: boolean;
  /** Its node has another storage by now: it votes no more until it is removed and added again. */
  readonly hasLostStorage: boolean;
}

export interface ClusterInfo {
  readonly clusterId: string;
  readonly revision: number;
  readonly controller: number | undefined;
  /** The quorum's, as the broker that answers knows it. */
  readonly term: number;
  readonly brokers: readonly BrokerInfo[];
  readonly voters: readonly VoterInfo[];
  readonly featureLevel: number;
  readonly partitions: number;
  readonly offlinePartitions: number;
  readonly underReplicatedPartitions: number;
  readonly underMinIsrPartitions: number;
}

/** A partition by the name of its topic. */
export interface PartitionRef {
  readonly topic: string;
  readonly partition: number;
}

/** How far a drain has come. */
export interface DrainProgress {
  /** With those that are between two leaders, where the node may be elected again. */
  readonly leadersLeft: number;
  /** Of these, what nobody else can take at present: no other in-sync replica is to go on serving. */
  readonly withoutSuccessor: readonly HeldLeadership[];
}

/** How far a removal has come. */
export interface RemovalProgress {
  readonly replicasLeft: number;
  /** Of these, what no other node can take at present. */
  readonly kept: readonly KeptReplica[];
}

export interface AddVoterOptions extends CallLimits {
  /** Where the node listens for its peers, host:port; needed for one that is no broker. */
  readonly address?: string;
}

export interface ElectOptions extends CallLimits {
  /** The wanted leader; the preferred one if absent. */
  readonly leader?: number;
  /** Accept the loss that a dry run names. */
  readonly unclean?: boolean;
  /** Change nothing, tell what each replica would lack. */
  readonly dryRun?: boolean;
  /**
   * An unclean election is refused with `INVALID_REQUEST` unless each of these nodes is among its candidates.
   * If any are named, others that run are waited for only until the election has been open for ten seconds.
   */
  readonly expectedCandidates?: readonly number[];
}

export interface ReassignOptions extends CallLimits {
  /**
   * Refused with `INVALID_REASSIGNMENT` unless these are the replicas, in this order; while a move runs, its target.
   * Absent or empty: whatever they are.
   */
  readonly expectedReplicas?: readonly number[];
}

const electNames: Readonly<Record<keyof ElectOptions, true>> = {
  leader: true,
  unclean: true,
  dryRun: true,
  expectedCandidates: true,
  timeoutMs: true,
  signal: true,
};

/** What would be missing if this replica led. */
export interface LossPreviewInfo {
  readonly node: number;
  readonly verifiedEpoch: number;
  readonly storedEnd: bigint;
  readonly recordsLostAtLeast: number;
  readonly suspect: boolean;
  readonly why: string;
}

/** What an election costs, or would. */
export interface ElectionInfo {
  /** None while there is a leader: then nothing is lost. */
  readonly candidates: readonly LossPreviewInfo[];
  /** Of a dry run while there is a leader: why the wanted node would not get the lead, such as "is drained". */
  readonly hindrance?: string | undefined;
}

export class ClusterAdmin {
  readonly #calls: AdminCalls;
  readonly #metadata: MetadataWatcher;

  constructor(calls: AdminCalls, metadata: MetadataWatcher) {
    this.#calls = calls;
    this.#metadata = metadata;
  }

  async describe(limits?: CallLimits): Promise<ClusterInfo> {
    // The disk is that of whichever broker answered.
    const { isDiskFull: _, ...answer } = await this.#calls.call(
      adminService.describeCluster,
      {},
      limits,
    );
    return {
      ...answer,
      controller: answer.controller,
      brokers: answer.brokers.map(({ nodeId, ...broker }) => ({ node: nodeId, ...broker })),
      voters: answer.voters.map(({ nodeId, ...voter }) => ({ node: nodeId, ...voter })),
    };
  }

  /** Moves leaderships away from a broker, or lets it take them again. */
  async drain(
    node: number,
    options: CallLimits & { readonly undo?: boolean } = {},
  ): Promise<DrainProgress> {
    rejectUnknownOptions(options, { undo: true, timeoutMs: true, signal: true }, 'drain');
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
    return { leadersLeft, withoutSuccessor: withoutSuccessor(this.#metadata.view, nodeId) };
  }

  /**
   * Moves replicas away from a broker and unregisters it; call again until none is left, or until the
   * broker is gone with the last one: `UNKNOWN_BROKER`.
   */
  async remove(node: number, limits?: CallLimits): Promise<RemovalProgress> {
    const nodeId = validateNodeId(node);
    const { replicasLeft } = await this.#calls.change(
      adminService.removeBroker,
      { requestId: this.#calls.requestId(), nodeId },
      limits,
    );
    const parts = { calls: this.#calls, metadata: this.#metadata };
    // The removal is under way, whatever becomes of the question.
    const view = await viewAtLeast(parts, limits).catch(() => this.#metadata.view);
    return {
      replicasLeft,
      kept: keptReplicas(view, nodeId, await fullDisks(this.#calls, view, limits)),
    };
  }

  /** Elects another leader; a dry run only tells what each candidate would lack. */
  async elect(target: PartitionRef, options: ElectOptions = {}): Promise<ElectionInfo> {
    rejectUnknownOptions(options, electNames, 'elect');
    const request = {
      requestId: this.#calls.requestId(),
      topic: target.topic,
      partition: validatePartition(target.partition),
      leader: options.leader === undefined ? undefined : validateNodeId(options.leader),
      unclean: options.unclean ?? false,
      dryRun: options.dryRun ?? false,
      expectedCandidates: (options.expectedCandidates ?? []).map(validateNodeId),
    };
    await checkExpectedCandidates(this.#calls, this.#metadata, request, options);
    const { candidates, hindrance } = await this.#calls.change(
      adminService.electLeader,
      request,
      options,
    );
    return {
      hindrance,
      candidates: candidates.map(({ nodeId, storedEnd, ...preview }) =>
        withJson({
          node: nodeId,
          storedEnd: BigInt(storedEnd),
          ...preview,
        }),
      ),
    };
  }

  /** Places a partition on these nodes, in preference order; an empty list cancels a running move. */
  async reassign(
    target: PartitionRef,
    replicas: readonly number[],
    options: ReassignOptions = {},
  ): Promise<void> {
    rejectUnknownOptions(
      options,
      { expectedReplicas: true, timeoutMs: true, signal: true },
      'reassign',
    );
    await this.#calls.change(
      adminService.reassignPartition,
      {
        requestId: this.#calls.requestId(),
        topic: target.topic,
        partition: validatePartition(target.partition),
        replicas: replicas.map(validateNodeId),
        expectedReplicas: (options.expectedReplicas ?? []).map(validateNodeId),
      },
      options,
    );
  }

  async addVoter(node: number, options: AddVoterOptions = {}): Promise<void> {
    await this.#changeVoter({ node, remove: false, address: options.address ?? '' }, options);
  }

  async removeVoter(node: number, limits?: CallLimits): Promise<void> {
    await this.#changeVoter({ node, remove: true, address: '' }, limits);
  }

  /** The active controller hands its part to another voter; resolves once that was asked for. */
  async transferController(node: number, limits?: CallLimits): Promise<void> {
    await this.#calls.change(
      adminService.transferController,
      { requestId: this.#calls.requestId(), nodeId: validateNodeId(node) },
      limits,
    );
  }

  /** Takes features up to a level into use; 0 for the highest that every node speaks. */
  async finaliseFeatures(
    level = 0,
    limits?: CallLimits,
  ): Promise<{ readonly level: number; readonly hindrance?: string | undefined }> {
    const answer = await this.#calls.change(
      adminService.finaliseFeatures,
      { requestId: this.#calls.requestId(), level: validateCount(level, 0, 'feature level') },
      limits,
    );
    return { level: answer.level, hindrance: answer.hindrance };
  }

  async #changeVoter(
    change: { readonly node: number; readonly remove: boolean; readonly address: string },
    limits?: CallLimits,
  ): Promise<void> {
    const { node, ...rest } = change;
    await this.#calls.change(
      adminService.changeVoter,
      { requestId: this.#calls.requestId(), nodeId: validateNodeId(node), ...rest },
      limits,
    );
  }
}
