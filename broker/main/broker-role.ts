/**
 * The broker role of a node: registers, follows the metadata, hosts replicas and serves clients. Made
 * of parts that know nothing of each other; this file only joins them, in the order in which they may
 * begin.
 */
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { IncarnationId, NodeId, StorageId } from '../../proto/model/ids.ts';
import { type BrokerEpoch, revision } from '../../proto/model/offset.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { RpcServer } from '../../proto/runtime/rpc.ts';
import { type BrokerMemory, readBrokerMemory, writeBrokerMemory } from '../cluster/broker-state.ts';
import type { ClusterTime } from '../cluster/cluster-time.ts';
import { ControllerLinks } from '../cluster/controller-links.ts';
import { FollowedVoters, ownFirst, withVoters } from '../cluster/followed-voters.ts';
import { MembershipDriver } from '../cluster/membership-driver.ts';
import { superseded } from '../cluster/membership-log.ts';
import { type ImageChange, MetadataFollower } from '../cluster/metadata-follower.ts';
import { OwnRegistration } from '../cluster/own-registration.ts';
import { type AdvertisedAddresses, buildRegistration } from '../cluster/registration.ts';
import type { GroupCoordinator } from '../coordinator/group/group-coordinator.ts';
import { TrafficStats } from '../observability/metrics/traffic.ts';
import { ControllerConversation } from '../replication/controller-conversation.ts';
import { moveRules } from '../replication/move-pace.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import { ReplicaManager } from '../replication/replica-manager.ts';
import { ReplicaRuntime } from '../replication/replica-runtime.ts';
import { ReplicationStreams } from '../replication/replication-streams.ts';
import { CatchingUp } from '../replication/startup-catch-up.ts';
import type { Authorizer } from '../security/authorizer.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { serveClients } from './client-services.ts';
import { ImageSource } from './image-source.ts';
import { tellFenced, tellLease } from './incident-log.ts';
import type { Machine } from './machine.ts';

export interface BrokerRoleOptions {
  readonly machine: Machine;
  readonly time: ClusterTime;
  readonly nodeId: NodeId;
  readonly incarnationId: IncarnationId;
  readonly storageId: StorageId;
  readonly directory: DataDirectory;
  readonly logs: LogDirectory;
  readonly endpoint: LinkEndpoint;
  readonly controllers: readonly PeerAddress[];
  readonly authorizer: Authorizer;
  /** As the log of the controller in this process names them; undefined where there is none. */
  readonly voters: readonly PeerAddress[] | undefined;
  readonly rack: string;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  readonly moveBytesPerSecond: number;
  readonly offsetsRetentionMs: number;
  onFailure(error: unknown): void;
}

export class BrokerRole {
  readonly #options: BrokerRoleOptions;
  readonly #links: ControllerLinks;
  readonly #membership: MembershipDriver;
  /** Known once the node listens. */
  #told: AdvertisedAddresses = { clients: { host: '', port: 0 }, peers: { host: '', port: 0 } };
  readonly #metadata: MetadataFollower;
  readonly #streams: ReplicationStreams;
  readonly #conversation: ControllerConversation;
  readonly #surroundings: ReplicaRuntime;
  readonly source: ImageSource;
  /** What clients have sent and read. */
  readonly traffic = new TrafficStats();
  #memory: BrokerMemory;
  table: ReplicaManager | undefined;
  #groups: GroupCoordinator | undefined;
  readonly #registration: OwnRegistration;
  readonly #voters: FollowedVoters;
  /** From when replicas are being opened. */
  #catchingUp: CatchingUp | undefined;
  #isReady = false;

  constructor(options: BrokerRoleOptions) {
    this.#options = options;
    const { machine, endpoint, nodeId, storageId, voters, controllers } = options;
    const { clock, logger } = machine;
    this.#memory = readBrokerMemory(options.logs);
    this.#registration = new OwnRegistration(nodeId, logger);
    const known = withVoters(controllers, voters ?? []);
    this.#links = new ControllerLinks({
      endpoint,
      controllers: known,
      clock,
      logger,
      onDown: (node) => this.#membership.linkDown(node),
      onActive: (node, term) => this.#membership.becameActive(node, term),
    });
    this.#membership = this.#createMembership();
    this.#metadata = new MetadataFollower({
      endpoint,
      controllers: ownFirst(known, nodeId),
      clock,
      logger,
      onImage: (image, by) => this.#onImage(image, by),
      onUnreadable: (reason) =>
        options.onFailure(new HighwaterError('UNSUPPORTED_VERSION', reason)),
    });
    this.#voters = new FollowedVoters({
      self: { nodeId, storageId, isController: voters !== undefined },
      logger,
      controllers: known,
      links: this.#links,
      metadata: this.#metadata,
      membership: this.#membership,
    });
    this.source = new ImageSource(() => this.#metadata.image, this.#membership);
    this.#conversation = new ControllerConversation({
      nodeId,
      links: this.#links,
      clock,
      activeController: () => this.#membership.activeController,
      brokerEpoch: () => this.#membership.brokerEpoch,
    });
    this.#streams = new ReplicationStreams({
      endpoint,
      clock,
      logger,
      lookup: (topicId, partition) => this.table?.find(topicId, partition),
      addressOf: (node) => this.source.peerAddressOf(node),
      moves: moveRules(options.moveBytesPerSecond, () => this.#metadata.image),
    });
    this.#surroundings = new ReplicaRuntime({
      clock,
      logger,
      streams: this.#streams,
      conversation: this.#conversation,
      nameOf: (topicId) => this.image.topics.get(topicId)?.name,
      judgeLease: () => this.#membership.judgeLease(),
      onFailure: (error) => options.onFailure(error),
    });
  }

  get image(): MetadataImage {
    return this.#metadata.image;
  }

  /** The replicas hosted here. */
  replicas(): Iterable<PartitionDriver> {
    return this.table?.replicas() ?? [];
  }

  /** Registers every public service. */
  serve(server: RpcServer): void {
    this.#groups = serveClients(server, {
      ...this.#options,
      source: this.source,
      links: this.#links,
      brokerEpoch: () => this.#membership.brokerEpoch,
      table: () => this.table,
      traffic: this.traffic,
    });
  }

  /** Begins to register and to follow; the server listens by now. */
  start(told: AdvertisedAddresses): void {
    this.#told = told;
    this.#metadata.start();
    this.#membership.start();
  }

  /** Why this broker is not ready; empty when it serves. */
  readiness(): string[] {
    if (this.#membership.brokerEpoch === undefined) return [this.#membership.waitingFor];
    if (!this.#isReady) return ['the metadata up to the registration is not applied yet'];
    if (this.#registration.fault !== undefined) return [this.#registration.fault];
    if (this.#membership.isStopping) return ['stopping: what it leads moves away first'];
    if (this.#membership.isFenced) return ['fenced: the controllers have not let it serve yet'];
    // Not its lease: it goes on with reads and with writes at `all`, and a balancer that drops every broker at
    // once would make an outage of a lost quorum.
    return this.#catchingUp?.reasons() ?? [];
  }

  /** Without a lease it learns of no change: what it knows of the cluster stands still. */
  get isInTouch(): boolean {
    return this.#membership.isLeaseHeld;
  }

  /** Moves leaderships away first, then stops. Resolves to the epoch that it has stored, or is storing. */
  async stop(graceMs: number): Promise<BrokerEpoch | undefined> {
    await this.#membership.stop(graceMs);
    this.close();
    await this.table?.settled();
    return this.#membership.grantedEpoch;
  }

  /** Ends at once, without a word to anybody. */
  close(): void {
    this.#groups?.close();
    this.table?.stop();
    this.#surroundings.close();
    this.#metadata.close();
    this.source.end();
    this.#membership.close();
    this.#links.close();
  }

  get brokerEpoch(): BrokerEpoch | undefined {
    return this.#membership.brokerEpoch;
  }

  #createMembership(): MembershipDriver {
    const { machine, nodeId, time } = this.#options;
    const { clock, logger, bootId } = machine;
    return new MembershipDriver({
      ...this.#options,
      links: this.#links,
      clock,
      logger,
      registration: () => buildRegistration(this.#options, this.#memory, this.#told),
      // What is not applied to the replicas yet is not applied.
      appliedRevision: () => (this.#isReady ? this.#metadata.image.revision : revision(0)),
      storageStamp: () => this.#memory.stamp,
      disk: this.#options.logs,
      listener: {
        onGranted: (brokerEpoch) => this.#remember({ ...this.#memory, brokerEpoch, bootId }),
        onRegistered: (brokerEpoch, revision) => {
          this.#registration.made(brokerEpoch, revision);
          this.#maybeStart(this.#metadata.image);
        },
        onActiveMissed: () => this.#metadata.onActiveNotFound(),
        onLease: (isHeld) => this.#onLease(isHeld),
        onFenced: (isFenced) => tellFenced(logger, isFenced, this.#membership.isStopping),
        onActiveController: () => {
          this.source.changed();
          this.#conversation.activeChanged();
          this.#voters.activeChanged();
        },
        onCommitted: (committed) => this.#metadata.onCommitted(committed),
        onTime: (told) => time.observe(told),
        onStorageStamp: (stamp) => {
          if (stamp > this.#memory.stamp)
            this.#remember({ ...this.#memory, stamp }).catch((error: unknown) =>
              this.#options.onFailure(error),
            );
        },
        onSuperseded: () => this.#options.onFailure(superseded(nodeId)),
      },
    });
  }

  /** What is told to the controllers is durable first. */
  async #remember(memory: BrokerMemory): Promise<void> {
    await writeBrokerMemory(this.#options.logs, memory);
    this.#memory = memory;
  }

  #onImage(image: MetadataImage, by: ImageChange): void {
    this.source.took(image, by);
    this.#registration.follow(image);
    this.#voters.follow(image);
    this.#catchingUp?.follow(image);
    if (this.#isReady) this.table?.apply(image);
    else this.#maybeStart(image);
    this.#membership.applied(image.revision);
    this.source.changed();
  }

  /** Nothing is replicated before the metadata up to the registration is applied (rule B3.12). */
  #maybeStart(image: MetadataImage): void {
    const brokerEpoch = this.#membership.brokerEpoch;
    if (this.table !== undefined || brokerEpoch === undefined || !this.#registration.isIn(image))
      return;
    const { nodeId, logs, machine } = this.#options;
    this.#catchingUp = new CatchingUp(nodeId, image);
    const table = new ReplicaManager({
      nodeId,
      brokerEpoch,
      logs,
      node: this.#surroundings,
      logger: machine.logger,
      rules: machine.rules?.replica,
      toldAtOnce: machine.partitionsAtOnce,
      isLeaseHeld: () => this.#membership.isLeaseHeld,
    });
    this.table = table;
    table.start(image).then(
      () => {
        this.#isReady = true;
        table.apply(this.#metadata.image);
        this.#membership.hurry();
      },
      (error: unknown) => this.#options.onFailure(error),
    );
    this.source.begin();
  }

  #onLease(isHeld: boolean): void {
    tellLease(this.#options.machine.logger, isHeld);
    this.table?.leaseChanged(isHeld);
    this.source.changed();
  }
}
