/** The controller role of a node: a member of the quorum, with everything that the active one decides. */

import {
  createAdminHandlers,
  trackVoterFeatureLevels,
} from '../../controller/api/admin-handlers.ts';
import { ConnectedNodes } from '../../controller/api/connections.ts';
import { createControlService } from '../../controller/api/control-service.ts';
import { MetadataPublisher } from '../../controller/api/metadata-publisher.ts';
import { ReachabilityMonitor } from '../../controller/api/reachability-monitor.ts';
import { VoterChanges } from '../../controller/api/voter-changes.ts';
import { EventJournal, recordControllerElections } from '../../controller/events/event-journal.ts';
import { JournalFollower } from '../../controller/events/journal-follower.ts';
import { isVoterIn, type Voter, voterId } from '../../controller/raft/core/voter.ts';
import { resignLeadership, whenActive, whenRemoved } from '../../controller/raft/leadership.ts';
import { Quorum } from '../../controller/raft/quorum.ts';
import { countUnresponsiveVoters } from '../../controller/raft/status.ts';
import { openQuorumStore } from '../../controller/raft/store.ts';
import { raftTiming, snapshotSizes } from '../../controller/raft/timing.ts';
import { createLinkTransport } from '../../controller/raft/transport.ts';
import { bootstrapCluster } from '../../controller/state/bootstrap.ts';
import { ClusterMonitor, probeBroker } from '../../controller/state/cluster-monitor.ts';
import { DecisionQueue, type MetadataLog } from '../../controller/state/decision-queue.ts';
import { MetadataStateMachine } from '../../controller/state/metadata-state-machine.ts';
import type { Formation } from '../../proto/generated/highwater/peer/v1/control.ts';
import { acceptRequests } from '../../proto/link/requests.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { featureLevels } from '../../proto/model/feature-levels.ts';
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
import type { DataDirectory } from '../storage/data-directory.ts';
import { tellOtherVoters, tellQuorumDamaged } from './incident-log.ts';
import type { Machine } from './machine.ts';

export interface ControllerRoleOptions {
  readonly machine: Machine;
  readonly nodeId: NodeId;
  readonly clusterId: ClusterId;
  readonly storageId: StorageId;
  readonly store: KeyValueStore;
  readonly endpoint: LinkEndpoint;
  readonly quorum: readonly PeerAddress[];
  /** It says what this node founded its cluster with, if it did. */
  readonly directory: DataDirectory;
  readonly sessionMs: number;
  readonly electionMs: number;
  onFailure(error: unknown): void;
}

export class ControllerRole {
  readonly quorum: Quorum;
  readonly #watch: ClusterMonitor;
  readonly #state: MetadataStateMachine;
  readonly #journal: EventJournal;
  readonly #follower: JournalFollower;
  readonly #reach: ReachabilityMonitor;
  readonly #clock: Clock;
  #hasJoined = false;
  #isStopping = false;

  private constructor(
    quorum: Quorum,
    watch: ClusterMonitor,
    parts: {
      readonly state: MetadataStateMachine;
      readonly journal: EventJournal;
      readonly follower: JournalFollower;
      readonly reach: ReachabilityMonitor;
      readonly clock: Clock;
    },
  ) {
    this.quorum = quorum;
    this.#watch = watch;
    this.#state = parts.state;
    this.#journal = parts.journal;
    this.#follower = parts.follower;
    this.#reach = parts.reach;
    this.#clock = parts.clock;
    quorum.watch(({ leader, term, commitIndex }) => {
      const { log, leaderCommit: toldCommit } = quorum.state;
      // What a leader commits in its own term comes after all that was committed before it. A term may last
      // for months: the snapshot of a start may be of it, and yet far behind.
      const hasAll = log.termAt(commitIndex) === term && commitIndex >= toldCommit;
      this.#hasJoined ||= leader !== undefined && hasAll;
    });
  }

  /** The cluster as this controller has applied it. */
  get image(): MetadataImage {
    return this.#state.image;
  }

  /** Why this controller is not ready. As a broker does, it stays ready where the majority is lost later. */
  readiness(): string[] {
    if (this.#isStopping) return ['stopping: the lead of the quorum moves away first'];
    if (!this.#hasJoined) return ['not caught up with an active controller yet'];
    return this.#isVoter ? [] : ['not among the voters: add this controller, or stop it'];
  }

  /** One that was removed hears nothing more, and never finds out that its last leader is gone. */
  get isInTouch(): boolean {
    return this.#isVoter && this.quorum.status.leader !== undefined;
  }

  unresponsiveVoters(forMs: number): number {
    return countUnresponsiveVoters(this.quorum.status, forMs);
  }

  get #isVoter(): boolean {
    return isVoterIn(this.quorum.status, this.quorum.state.self);
  }

  static async open(options: ControllerRoleOptions): Promise<ControllerRole> {
    const { machine, endpoint, nodeId, storageId, store, electionMs } = options;
    const { clock, random, logger, snapshots = snapshotSizes } = machine;
    const quorumStore = await openFounded(options, store);
    const state = new MetadataStateMachine(logger);
    const self = voterId(nodeId, storageId);
    const quorum = new Quorum({
      self,
      store: quorumStore,
      transport: createLinkTransport({ endpoint, clock, self }),
      machine: state,
      clock,
      random,
      logger,
      timing: raftTiming(electionMs, snapshots),
      snapshotEveryBytes: snapshots.everyBytes,
      freeBytes: () => options.directory.fs.freeBytes(options.directory.path),
      ...(machine.rules === undefined ? {} : { rules: machine.rules.quorum }),
      onFatal: (error) => options.onFailure(error),
    });
    const role = ControllerRole.#join(options, quorum, state);
    if (quorum.status.isDamaged) tellQuorumDamaged(logger, quorum.state.log.last.index);
    const { voters } = quorum.status;
    tellOtherVoters(logger, options.clusterId, { voters, named: options.quorum });
    quorum.start();
    role.#watch.start();
    role.#follower.start();
    role.#reach.start();
    return role;
  }

  /** Hands the lead of the quorum over first, so that nobody waits for an election. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await resignLeadership(this.quorum, this.#clock).catch(() => undefined);
    this.close();
  }

  /** Ends its part; another voter takes over after its election. */
  close(): void {
    this.#watch.close();
    this.#follower.close();
    this.#reach.close();
    this.#journal.wakeWaiters();
    this.quorum.stop();
  }

  static #join(
    options: ControllerRoleOptions,
    quorum: Quorum,
    state: MetadataStateMachine,
  ): ControllerRole {
    const { machine, endpoint, nodeId, clusterId, storageId, sessionMs, electionMs } = options;
    const { clock, logger, random } = machine;
    const journal = new EventJournal({ clock, logger });
    const queue = new DecisionQueue(groundOf(quorum, state, journal, clock));
    const watch = new ClusterMonitor({
      machine: state,
      queue,
      isActive: () => quorum.isActive,
      clock,
      logger,
      sessionMs,
      roundRules: machine.rules?.round,
      fenceBatchSize: machine.partitionsAtOnce,
      probe: ({ nodeId, peerHost: host, peerPort: port, incarnationId }) =>
        probeBroker(endpoint, { nodeId, host, port }, incarnationId),
    });
    whenActive(quorum, () => watch.onActive());
    const own = { nodeId, ...featureLevels };
    const voterLevels = trackVoterFeatureLevels(endpoint, own, () => quorum.status.voters);
    const admin = createAdminHandlers({
      elections: watch.maintenance.elections,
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
    const callers = new ConnectedNodes(nodeId, quorum);
    const service = createControlService({
      identity: { clusterId, storageId },
      quorum,
      machine: state,
      queue,
      monitor: watch,
      clock,
      sessionMs,
      electionMs,
      admin,
      journal,
      voters,
      connectedNodes: callers,
    });
    recordControllerElections({ nodeId, quorum, journal, clock });
    acceptRequests(endpoint, 'control', callers.track(service), { clock, logger });
    endpoint.watch({
      onUp: () => undefined,
      onDown: (peer, reason) => watch.onLinkDown(peer, reason === 'silent'),
    });
    const feed = new MetadataPublisher(state, logger, machine.metadataHistoryBytes);
    feed.serve(endpoint);
    whenRemoved(quorum, voterId(nodeId, storageId), () => feed.disconnectSubscribers());
    const shared = { nodeId, quorum, journal, endpoint, clock, logger };
    const follower = new JournalFollower(shared);
    const reach = new ReachabilityMonitor({ ...shared, connectedNodes: callers, machine: state });
    return new ControllerRole(quorum, watch, { state, journal, follower, reach, clock });
  }
}

/**
 * An empty store of a founding voter gets the cluster's first entries. One that has been used is not empty: it
 * has forgotten its votes, as where `meta/` alone was lost, and is not taken for the voter that it was (rule B4.9).
 */
async function openFounded(
  options: ControllerRoleOptions,
  store: KeyValueStore,
): ReturnType<typeof openQuorumStore> {
  const { directory, clusterId, quorum } = options;
  const opened = await openQuorumStore(store);
  if (opened.recovery.isEmpty) {
    if (await hadRaftState(directory)) throw raftStateLostError(directory.path);
    const formation = await readBootstrapProposal(directory);
    // An offer that came to nothing says nothing about the cluster that was joined instead.
    if (formation?.clusterId === clusterId)
      await bootstrapCluster(opened, clusterId, foundersOf(formation, quorum));
    else await opened.persist([{ kind: 'persist-hard-state', hard: opened.loaded.hard }]);
  }
  await markRaftStateStored(directory);
  return openQuorumStore(store);
}

function foundersOf({ voters }: Formation, quorum: readonly PeerAddress[]): Voter[] {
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

function groundOf(
  quorum: Quorum,
  state: MetadataStateMachine,
  journal: EventJournal,
  clock: Clock,
): MetadataLog {
  return {
    clock,
    get image() {
      return state.image;
    },
    get isActive() {
      return quorum.isActive;
    },
    propose: (data) => quorum.propose(data),
    confirm: () => quorum.readIndex(),
    onCommitted: (events, at) => journal.add(events, at),
  };
}
