/** Wires up the controller role: the Raft quorum, cluster monitoring and the control service. */

import {
  createAdminHandlers,
  trackVoterFeatureLevels,
} from '../../controller/api/admin-handlers.ts';
import { ConnectedNodes } from '../../controller/api/connections.ts';
import { createControlService, encodeEvent } from '../../controller/api/control-service.ts';
import { MetadataPublisher } from '../../controller/api/metadata-publisher.ts';
import { ReachabilityMonitor } from '../../controller/api/reachability-monitor.ts';
import { VoterChanges } from '../../controller/api/voter-changes.ts';
import { EventJournal, recordControllerElections } from '../../controller/events/event-journal.ts';
import { JournalFollower } from '../../controller/events/journal-follower.ts';
import { type DiskSlack } from '../../controller/raft/core/inputs.ts';
import { isVoterIn, type Voter, voterId } from '../../controller/raft/core/voter.ts';
import { resignLeadership, whenActive, whenRemoved } from '../../controller/raft/leadership.ts';
import { Quorum } from '../../controller/raft/quorum.ts';
import { unresponsiveVoters } from '../../controller/raft/status.ts';
import { openQuorumStore } from '../../controller/raft/store.ts';
import { raftTiming, snapshotSizes } from '../../controller/raft/timing.ts';
import { createLinkTransport } from '../../controller/raft/transport.ts';
import { bootstrapCluster } from '../../controller/state/bootstrap.ts';
import { ClusterMonitor, probeBroker } from '../../controller/state/cluster-monitor.ts';
import {
  claimFasterController,
  type DegradationOptions,
  quorumSlack,
} from '../../controller/state/core/brokers/degradation.ts';
import { DecisionQueue } from '../../controller/state/decision-queue.ts';
import { ForkGuard } from '../../controller/state/fork-guard.ts';
import { MetadataStateMachine } from '../../controller/state/metadata-state-machine.ts';
import { quorumMetadataLog } from '../../controller/state/quorum-metadata-log.ts';
import { RepairMonitor } from '../../controller/state/repair-monitor.ts';
import type { Formation } from '../../proto/generated/highwater/peer/v1/control.ts';
import { acceptRequests } from '../../proto/link/requests.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import {
  featureLevels,
  isRetiredLevel,
  retiredLevelError,
} from '../../proto/model/cluster/feature-levels.ts';
import type { ClusterId, NodeId, StorageId } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import {
  hadRaftState,
  markRaftStateStored,
  raftStateLostError,
  readBootstrapProposal,
} from '../cluster/bootstrap-file.ts';
import { type ControllerProgress, missingControllerVote } from '../cluster/core/readiness.ts';
import { damagedFile } from '../storage/damaged-file.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { NodeRuntime } from './node-runtime.ts';

export interface ControllerRoleOptions {
  readonly runtime: NodeRuntime;
  readonly nodeId: NodeId;
  readonly clusterId: ClusterId;
  readonly storageId: StorageId;
  readonly store: KeyValueStore;
  readonly endpoint: LinkEndpoint;
  readonly quorum: readonly PeerAddress[];
  /** Holds the bootstrap proposal, if this node is one of the initial voters. */
  readonly directory: DataDirectory;
  readonly sessionMs: number;
  readonly electionMs: number;
  readonly degradation: DegradationOptions;
  readonly autoRepairAfterMs: number;
  onFailure(error: unknown): void;
}

export class ControllerRole {
  readonly quorum: Quorum;
  readonly repairs: RepairMonitor;
  readonly forks: ForkGuard;
  readonly #monitor: ClusterMonitor;
  readonly #state: MetadataStateMachine;
  readonly #journal: EventJournal;
  readonly #journalFollower: JournalFollower;
  readonly #reachability: ReachabilityMonitor;
  readonly #clock: Clock;
  readonly #nodeId: NodeId;
  readonly #startedEmpty: boolean;
  #hasCaughtUp = false;
  #isStopping = false;

  static async open(options: ControllerRoleOptions): Promise<ControllerRole> {
    const role = new ControllerRole(options, await openRaftStore(options));
    checkRepairable(options, role.quorum);
    logQuorumProblems(options, role.quorum);
    role.forks.start();
    role.quorum.start();
    role.#monitor.start();
    role.repairs.start();
    role.#journalFollower.start();
    role.#reachability.start();
    return role;
  }

  private constructor(options: ControllerRoleOptions, store: RaftStore) {
    const { runtime, endpoint, nodeId, storageId, sessionMs } = options;
    const { clock, logger } = runtime;
    const state = new MetadataStateMachine(logger);
    const self = voterId(nodeId, storageId);
    this.forks = new ForkGuard({
      ...runtime,
      self,
      endpoint,
      stateMachine: state,
      quorum: () => this.quorum,
    });
    const quorum = createQuorum(options, store, { state, forks: this.forks }, () =>
      quorumSlack(this.#monitor.maintenance.degradation, state.image, nodeId),
    );
    const journal = new EventJournal({ clock, logger });
    const queue = new DecisionQueue(quorumMetadataLog(quorum, state, journal, runtime));
    const monitor = new ClusterMonitor({
      stateMachine: state,
      queue,
      isActive: () => quorum.isActive,
      clock,
      logger,
      sessionMs,
      degradation: options.degradation,
      onActiveTimer: () => this.#resignIfSlow(options),
      fenceBatchSize: runtime.partitionsAtOnce,
      roundTrips: endpoint.roundTrips,
      probe: ({ nodeId, peerHost: host, peerPort: port, incarnationId }) =>
        probeBroker(endpoint, { nodeId, host, port }, incarnationId),
    });
    whenActive(quorum, () => this.#onActive(options));
    this.quorum = quorum;
    this.#monitor = monitor;
    this.#state = state;
    this.#journal = journal;
    this.#clock = clock;
    const shared = { nodeId, quorum, journal, endpoint, clock, logger };
    this.repairs = new RepairMonitor({
      ...shared,
      queue,
      stateMachine: state,
      afterMs: options.autoRepairAfterMs,
      avoided: monitor.maintenance.transfers,
    });
    this.#nodeId = nodeId;
    this.#startedEmpty = quorum.status.voters.length === 0;

    const connectedNodes = this.#serveControlRequests(options, queue);
    endpoint.watch({
      onUp: () => undefined,
      onDown: (peer, reason) => monitor.onLinkDown(peer, reason === 'silent'),
    });
    this.#publishMetadata(options);
    this.#journalFollower = new JournalFollower(shared);
    this.#reachability = new ReachabilityMonitor({
      ...shared,
      connectedNodes,
      stateMachine: state,
    });
    this.#watchCatchUp(quorum);
  }

  /**
   * Only an active controller knows that its image is the latest (rule refuse-old-feature-levels). A
   * standby at a retired level may just be behind, and its exit could leave the others without a majority.
   */
  #onActive(options: ControllerRoleOptions): void {
    const { featureLevel } = this.image;
    if (!isRetiredLevel(featureLevel)) return this.#monitor.onActive();
    this.close();
    options.onFailure(retiredLevelError('the cluster', featureLevel));
  }

  #watchCatchUp(quorum: Quorum): void {
    quorum.watch(({ leader, term, commitIndex }) => {
      const { log, leaderCommit } = quorum.state;
      // An entry committed in the leader's term implies all earlier commits. But a term can last
      // for months, so an old snapshot may be from this term too. Also compare with the leader's
      // index.
      const isCurrent = log.termAt(commitIndex) === term && commitIndex >= leaderCommit;
      this.#hasCaughtUp ||= leader !== undefined && isCurrent;
    });
  }

  /** The metadata that this controller has applied. */
  get image(): MetadataImage {
    return this.#state.image;
  }

  /** Calls `listener` after each change of `image`. */
  watchImage(listener: () => void): void {
    this.#state.watch({ onChange: listener, onRestored: listener });
  }

  /** Why the controller is not ready, if it is not. Losing the quorum later does not count. */
  readiness(): string[] {
    if (this.#isStopping) return ['shutting down: transferring quorum leadership'];
    const vote = missingControllerVote(this.#nodeId, this.progress);
    return vote === undefined ? [] : [vote.reason];
  }

  get progress(): ControllerProgress {
    return {
      startedEmpty: this.#startedEmpty,
      isVoter: this.#isVoter,
      hasCaughtUp: this.#hasCaughtUp,
      isDamaged: this.quorum.status.isDamaged,
    };
  }

  /** Reads this controller's copy of the event journal, whether or not it is active. */
  readEvents(fromSequence: number, limit: number) {
    const { events, nextSequence, isCaughtUp } = this.#journal.read({ fromSequence, limit });
    return { events: events.map(encodeEvent), nextEvent: isCaughtUp ? undefined : nextSequence };
  }

  /** A removed voter gets no more updates, so its last known leader may be long gone. */
  get isInTouch(): boolean {
    return this.#isVoter && this.quorum.status.leader !== undefined;
  }

  unresponsiveVoters(forMs: number): number {
    return unresponsiveVoters(this.quorum.status, forMs).length;
  }

  get #isVoter(): boolean {
    return isVoterIn(this.quorum.status, this.quorum.state.self);
  }

  /** Transfers quorum leadership before closing, which spares the cluster an election timeout. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await resignLeadership(this.quorum, this.#clock).catch(() => undefined);
    this.close();
  }

  /** Stops immediately. If this was the active controller, the others elect a new one. */
  close(): void {
    this.#monitor.close();
    this.repairs.close();
    this.forks.close();
    this.#journalFollower.close();
    this.#reachability.close();
    this.#journal.wakeWaiters();
    this.quorum.stop();
  }

  #publishMetadata({ runtime, endpoint, nodeId, storageId }: ControllerRoleOptions): void {
    const options = { ...runtime, forks: this.forks };
    const publisher = new MetadataPublisher(this.#state, options, runtime.metadataHistoryBytes);
    publisher.serve(endpoint);
    whenRemoved(this.quorum, voterId(nodeId, storageId), () => publisher.disconnectSubscribers());
  }

  #resignIfSlow({ nodeId, electionMs, runtime }: ControllerRoleOptions): void {
    const successor = claimFasterController(this.#monitor.maintenance.degradation, nodeId, () => {
      const { status } = this.quorum;
      const silent = unresponsiveVoters(status, electionMs);
      return status.voters.map((voter) => voter.nodeId).filter((node) => !silent.includes(node));
    });
    if (successor === undefined) return;
    const event = {
      kind: 'controller-slow',
      subject: `controller ${nodeId}`,
      reason: 'its disk is slow; transferring quorum leadership',
      details: { successor },
    } as const;
    this.#journal.add([event], this.image.revision);
    this.quorum.transferTo(successor).catch((error: unknown) => {
      const message = 'Failed to transfer quorum leadership to a controller with a faster disk.';
      runtime.logger.warn('controller-transfer-failed', message, { successor, error });
    });
  }

  #serveControlRequests(options: ControllerRoleOptions, queue: DecisionQueue): ConnectedNodes {
    const { runtime, endpoint, nodeId, clusterId, storageId, sessionMs, electionMs } = options;
    const { clock, logger, random } = runtime;
    const { quorum } = this;
    const state = this.#state;
    const monitor = this.#monitor;
    const journal = this.#journal;
    const localLevels = { nodeId, ...featureLevels };
    const voterLevels = trackVoterFeatureLevels(endpoint, localLevels, () => quorum.status.voters);
    const admin = createAdminHandlers({
      elections: monitor.maintenance.elections,
      random,
      voterLevels,
    });
    const voters = new VoterChanges({
      self: { nodeId, storageId },
      configuredVoters: options.quorum,
      quorum,
      queue,
      image: () => state.image,
      endpoint,
      clock,
      logger,
    });
    const connectedNodes = new ConnectedNodes(nodeId, quorum);
    const service = createControlService({
      identity: { clusterId, storageId },
      quorum,
      stateMachine: state,
      queue,
      monitor,
      repairs: this.repairs,
      clock,
      sessionMs,
      electionMs,
      admin,
      journal,
      voters,
      connectedNodes,
      forks: this.forks,
    });
    recordControllerElections({ nodeId, quorum, journal, clock });
    acceptRequests(endpoint, 'control', connectedNodes.track(service), { clock, logger });
    return connectedNodes;
  }
}

type RaftStore = Awaited<ReturnType<typeof openQuorumStore>>;

function createQuorum(
  options: ControllerRoleOptions,
  store: RaftStore,
  { state, forks }: { readonly state: MetadataStateMachine; readonly forks: ForkGuard },
  slack: () => DiskSlack | undefined,
): Quorum {
  const { runtime, endpoint, nodeId, storageId, electionMs } = options;
  const { clock, random, logger, snapshots = snapshotSizes } = runtime;
  const self = voterId(nodeId, storageId);
  return new Quorum({
    self,
    store,
    transport: createLinkTransport({ endpoint, clock, self, guard: forks }),
    onConflict: (leader) => forks.onConflict(leader),
    stateMachine: state,
    clock,
    random,
    logger,
    timing: raftTiming(electionMs, snapshots),
    slack,
    roundTripMs: () =>
      Math.max(0, ...state.image.voters.map((voter) => endpoint.roundTrips.to(voter.nodeId) ?? 0)),
    snapshotEveryBytes: snapshots.everyBytes,
    freeBytes: () => options.directory.fs.freeBytes(options.directory.path),
    onFatal: (error) => options.onFailure(error),
  });
}

/**
 * Opens the Raft store, and writes the cluster's first entries if this is a new initial voter. A
 * store that was used before and is now empty has forgotten its votes, for example because `meta/`
 * was deleted. It must not rejoin as the same voter (rule voter-includes-storage-id).
 */
async function openRaftStore(options: ControllerRoleOptions): Promise<RaftStore> {
  const { directory, clusterId, quorum, store } = options;
  const opened = await openQuorumStore(store);
  if (opened.recovery.isEmpty) {
    if (await hadRaftState(directory)) throw raftStateLostError(directory.path);
    const proposal = await readBootstrapProposal(directory);
    // Ignore a failed proposal if the node went on to join a different cluster.
    if (proposal?.clusterId === clusterId)
      await bootstrapCluster(opened, proposal, initialVoters(proposal, quorum));
    else await opened.persist([{ kind: 'persist-hard-state', hard: opened.loaded.hard }]);
  }
  await markRaftStateStored(directory);
  return openQuorumStore(store);
}

function initialVoters({ voters }: Formation, quorum: readonly PeerAddress[]): Voter[] {
  return voters.map(({ nodeId, storageId }) => {
    const address = quorum.find((voter) => voter.nodeId === nodeId);
    return {
      id: voterId(nodeId, storageId),
      nodeId,
      storageId,
      host: address?.host ?? '',
      port: address?.port ?? 0,
    };
  });
}

/** The only voter would wait forever for another one to repair its Raft log. */
function checkRepairable(
  { nodeId, directory: { path }, quorum }: ControllerRoleOptions,
  { status, state }: Quorum,
): void {
  const known = [...quorum, ...status.voters, ...state.salvaged.voters];
  if (!status.isDamaged || known.some((voter) => voter.nodeId !== nodeId)) return;
  throw damagedFile(
    `${path}/meta/data.mdb`,
    'has lost changes of the metadata, and this node knows no other controller to copy them from',
    `If there are others, list them in --quorum. Otherwise run "highwater cluster recover --data ${path}" to see what is left`,
  );
}

function logQuorumProblems(options: ControllerRoleOptions, { status, state }: Quorum): void {
  const { logger } = options.runtime;
  // Logged on every start until repaired, because it explains why a majority may be missing.
  if (status.isDamaged)
    logger.error(
      'quorum-damaged',
      'The Raft log has lost entries. This controller will not lead until other controllers have restored them.',
      { lastIndex: state.log.last.index },
    );

  const voters = status.voters.map(({ nodeId }) => nodeId);
  const configured = options.quorum.map(({ nodeId }) => nodeId);
  // A controller that is joining knows no voters yet.
  if (voters.length === 0 || configured.every((nodeId) => voters.includes(nodeId))) return;
  // Only a warning, since this is expected after removing a voter or recovering the quorum.
  logger.warn(
    'quorum-setting-differs',
    '--quorum lists nodes that are not in the stored voter set, which takes precedence. ' +
      'If the voters were not changed on purpose, the data directory belongs to another cluster: stop the node and check --data.',
    { clusterId: options.clusterId, voters, configured },
  );
}
