/**
 * Joins a broker to its cluster and keeps it there. Start-up has four steps:
 *
 * 1. Register with the active controller, which grants a broker epoch.
 * 2. Follow the metadata until it contains that registration (rule unfence-when-caught-up).
 * 3. Open the local replicas.
 * 4. Report the applied revision in a heartbeat, after which the controller unfences the broker.
 */

import { peerKey } from '../../proto/link/dial-scheduler.ts';
import { emptyHistory, type History, wasAbandoned } from '../../proto/metadata/history.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { describeDegradation } from '../../proto/model/cluster/degradation.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId, TopicIdPartition } from '../../proto/model/ids.ts';
import { type BrokerEpoch, revision } from '../../proto/model/offset.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { ClusterTime } from './cluster-time.ts';
import { ControllerLinks } from './controller-links.ts';
import { StartupCatchUp } from './core/readiness.ts';
import { MembershipDriver, type MembershipListener } from './membership-driver.ts';
import { type ImageChange, MetadataFollower } from './metadata-follower.ts';
import {
  type AdvertisedAddresses,
  Registration,
  type RegistrationOptions,
} from './registration.ts';

interface ClusterMemberOptions extends RegistrationOptions {
  readonly clock: Clock;
  readonly time: ClusterTime;
  readonly endpoint: LinkEndpoint;
  /** The controllers named in the node's settings. */
  readonly controllers: readonly PeerAddress[];
  /** The voters according to the controller in this process; undefined if there is none. */
  readonly voters: readonly PeerAddress[] | undefined;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  /** Called with an error after which the node must stop. */
  onFailure(error: unknown): void;
}

interface ClusterListener {
  /** Called first for every image, including those from before the registration. */
  onImage(image: MetadataImage, change: ImageChange): void;
  /**
   * Called once, with the first image that contains this broker's registration.
   * `wereAbandoned` is set if its logs were written under the side of a fork that was given up.
   */
  openReplicas(
    image: MetadataImage,
    brokerEpoch: BrokerEpoch,
    wereAbandoned: boolean,
  ): Promise<void>;
  /** Called with the latest image when `openReplicas` resolves, and with every later one. */
  updateReplicas(image: MetadataImage): void;
  hasCopiedBacklog(replica: TopicIdPartition): boolean;
  onLease(isHeld: boolean): void;
  onActiveController(): void;
  /** Called after the image, the lease or the active controller has changed. */
  onChange(): void;
}

/** The applied history is stored at most this often, so that changes cost a broker few flushes. */
const saveHistoryEveryMs = 1_000;

export class ClusterMember {
  readonly links: ControllerLinks;
  readonly membership: MembershipDriver;
  readonly #options: ClusterMemberOptions;
  readonly #listener: ClusterListener;
  readonly #registration: Registration;
  readonly #metadata: MetadataFollower;
  /** The controllers known before any metadata has arrived. */
  readonly #seedControllers: readonly PeerAddress[];
  #voters: MetadataImage['voters'] = [];
  #addresses: AdvertisedAddresses = {
    clients: { host: '', port: 0 },
    listeners: [],
    peers: { host: '', port: 0 },
  };
  #replicas: 'closed' | 'opening' | 'open' = 'closed';
  #catchUp: StartupCatchUp | undefined;
  #isDiskSlow = false;
  #degradedFor: string | undefined;
  /** The history under which the logs were written. It advances only while the replicas are open. */
  #history: History;
  #historyTimer: Timer | undefined;
  #isClosed = false;

  constructor(options: ClusterMemberOptions, listener: ClusterListener) {
    const { endpoint, clock, logger, nodeId, controllers, voters = [] } = options;
    this.#options = options;
    this.#listener = listener;
    this.#registration = new Registration(options);
    this.#history = this.#registration.history ?? emptyHistory;
    // The settings may be out of date and name no current voter. The link layer still falls back to
    // the configured address of a voter that is remembered elsewhere.
    const { movedVoters } = this.#registration;
    const known = [...movedVoters, ...excluding(controllers, movedVoters)];
    this.#seedControllers = [...known, ...excluding(voters, known)];
    this.links = new ControllerLinks({
      endpoint,
      controllers: this.#seedControllers,
      clock,
      logger,
      onDown: (node) => this.membership.linkDown(node),
      onActive: (node, term) => this.membership.becameActive(node, term),
    });
    this.membership = new MembershipDriver({
      ...options,
      links: this.links,
      registration: () => this.#registration.buildRequest(this.#addresses),
      // Metadata counts as applied only once the replicas have it.
      appliedRevision: () => (this.#replicas === 'open' ? this.image.revision : revision(0)),
      storageStamp: () => this.#registration.storageStamp,
      disk: options.logs,
      listener: this.#membershipListener(),
    });
    this.#metadata = new MetadataFollower({
      endpoint,
      controllers: localFirst(this.#seedControllers, nodeId),
      clock,
      logger,
      history: () => {
        const { history } = this.image;
        const newest = history.revision > this.#history.revision ? history : this.#history;
        return newest.revision > 0 ? newest : undefined;
      },
      onImage: (image, change) => this.#onImage(image, change),
      onUnreadable: (reason) =>
        options.onFailure(new HighwaterError('UNSUPPORTED_VERSION', reason)),
    });
  }

  get image(): MetadataImage {
    return this.#metadata.image;
  }

  /** Starts to register and to follow the metadata. The node must already be listening. */
  start(addresses: AdvertisedAddresses): void {
    this.#addresses = addresses;
    this.#metadata.start();
    this.membership.start();
  }

  /** The reasons why this broker is not ready; empty if it is. */
  readiness(): string[] {
    const { membership } = this;
    const { problem } = this.#registration;
    if (membership.brokerEpoch === undefined) return [membership.waitingFor];
    if (this.#replicas !== 'open') return ['starting: loading metadata and opening replicas'];
    if (problem !== undefined) return [problem];
    if (membership.isStopping) return ['stopping: transferring partition leadership'];
    if (membership.isFenced) return ['fenced: waiting for the controller to unfence this broker'];
    // A lost lease is deliberately not a reason. Reads and acks=all writes still work, and a load
    // balancer that dropped every broker at once would turn a lost quorum into an outage.
    // A sidelined replica catches up without any change in the metadata.
    if (this.#degradedFor !== undefined) this.#catchUp?.onImage(this.image);
    return this.#catchUp?.reasons() ?? [];
  }

  /**
   * Call after creating logs. The controllers then recognize an earlier copy of the data directory,
   * which would claim that it never had those logs, and make its replicas suspect (rule missing-log-is-lost).
   */
  advanceStorageStamp(): void {
    this.#registration
      .advanceStorageStamp()
      .catch((error: unknown) => this.#options.onFailure(error));
  }

  close(): void {
    this.#isClosed = true;
    this.#metadata.close();
    this.#historyTimer?.cancel();
    this.membership.close();
    this.links.close();
  }

  #membershipListener(): MembershipListener {
    const { nodeId, time, logger } = this.#options;
    const fail = (error: unknown): void => this.#options.onFailure(error);
    return {
      onGranted: (brokerEpoch) => this.#registration.saveBrokerEpoch(brokerEpoch),
      onRegistered: (brokerEpoch, registeredAt) => {
        this.#registration.onRegistered(brokerEpoch, registeredAt);
        this.#maybeOpenReplicas(this.image);
      },
      onActiveNotFound: () => this.#metadata.onActiveNotFound(),
      onLease: (isHeld) => {
        logLease(logger, isHeld);
        this.#listener.onLease(isHeld);
        this.#listener.onChange();
      },
      onFenced: (isFenced) => logFencing(logger, isFenced, this.membership.isStopping),
      onActiveController: () => this.#onActiveController(),
      onCommitted: (committed) => this.#metadata.onCommitted(committed),
      onDiskAdvice: ({ wantsDiskProbe, isDiskSlow }) => {
        if (wantsDiskProbe) this.#options.logs.probeDisk();
        if (isDiskSlow === this.#isDiskSlow) return;
        this.#isDiskSlow = isDiskSlow;
        if (isDiskSlow) this.#followActiveController();
        else if (this.#isController) this.#metadata.switchTo(nodeId);
      },
      onTime: (sample) => time.observe(sample),
      onStorageStamp: (stamp) => void this.#registration.saveStorageStamp(stamp).catch(fail),
      onSuperseded: () => fail(supersededError(nodeId)),
    };
  }

  #onImage(image: MetadataImage, change: ImageChange): void {
    if (this.#replicas === 'open' && wasAbandoned(this.#history, image.history)) {
      this.#metadata.close();
      return this.#options.onFailure(abandonedError());
    }
    this.#listener.onImage(image, change);
    this.#registration.onImage(image);
    if (image.voters !== this.#voters) this.#onVotersChanged(image.voters);
    if (this.#registration.isCoveredBy(image)) this.#rememberVoters(image);
    this.#catchUp?.onImage(image);
    if (this.#replicas === 'open') this.#updateReplicas(image);
    else this.#maybeOpenReplicas(image);
    this.#logDegradation(image);
    this.membership.applied(image.revision);
    this.#listener.onChange();
  }

  #updateReplicas(image: MetadataImage): void {
    this.#listener.updateReplicas(image);
    if (this.#isClosed || image.history.revision <= this.#history.revision) return;
    this.#history = image.history;
    this.#historyTimer ??= this.#options.clock.after(saveHistoryEveryMs, () => {
      this.#historyTimer = undefined;
      this.#registration
        .saveHistory(this.#history)
        .catch((error: unknown) => this.#options.onFailure(error));
    });
  }

  #logDegradation(image: MetadataImage): void {
    const { nodeId, logger } = this.#options;
    const cause = image.brokers.get(nodeId)?.degradation?.cause;
    if (cause === this.#degradedFor || !this.#registration.isCoveredBy(image)) return;
    this.#degradedFor = cause;
    if (cause === undefined)
      return logger.info('node-restored', 'This broker is no longer degraded.');
    const message = `The cluster is routing around this broker, because ${describeDegradation(cause)}.`;
    logger.warn('node-degraded', message, { cause });
  }

  #maybeOpenReplicas(image: MetadataImage): void {
    const { brokerEpoch } = this.membership;
    if (this.#replicas !== 'closed' || brokerEpoch === undefined) return;
    if (!this.#registration.isCoveredBy(image)) return;
    // After a fork, the revision of the registration can belong to another change.
    if ((image.brokers.get(this.#options.nodeId)?.brokerEpoch ?? brokerEpoch) !== brokerEpoch)
      return;
    this.#replicas = 'opening';
    this.#catchUp = new StartupCatchUp(this.#options.nodeId, image, (replica) =>
      this.#listener.hasCopiedBacklog(replica),
    );
    this.#openReplicas(image, brokerEpoch).catch((error: unknown) =>
      this.#options.onFailure(error),
    );
  }

  async #openReplicas(image: MetadataImage, brokerEpoch: BrokerEpoch): Promise<void> {
    const wereAbandoned = wasAbandoned(this.#history, image.history);
    await this.#listener.openReplicas(image, brokerEpoch, wereAbandoned);
    // On shutdown, keep the old history: the next start needs it to recognize logs from an abandoned fork.
    if (this.#isClosed) return;
    // Store the new history before the broker is unfenced, and so before it stores any record.
    await this.#registration.saveHistory(image.history);
    this.#replicas = 'open';
    this.#updateReplicas(this.image);
    this.membership.heartbeatNow();
  }

  /**
   * Seed controllers that no longer vote are kept as a last resort. A recovered quorum may turn up
   * there, and the first image may come from a long-removed controller and name no current voter.
   */
  #onVotersChanged(voters: MetadataImage['voters']): void {
    const { nodeId } = this.#options;
    this.#voters = voters;
    const nonVoters = excluding(this.#seedControllers, voters);
    this.#metadata.setControllers(localFirst(voters, nodeId), nonVoters);
    this.links.setControllers([...voters, ...nonVoters]);
    this.membership.controllersChanged();
  }

  /** Lets the next start find the controllers even if all those in `quorum` have been replaced. */
  #rememberVoters({ voters }: MetadataImage): void {
    const configured = new Set(this.#options.controllers.map(peerKey));
    const moved = voters
      .filter((voter) => !configured.has(peerKey(voter)))
      .map(({ nodeId, host, port }) => ({ nodeId, host, port }));
    this.#registration
      .saveMovedVoters(moved)
      .catch((error: unknown) => this.#options.onFailure(error));
  }

  #onActiveController(): void {
    this.#listener.onChange();
    this.#listener.onActiveController();
    if (!this.#isController || this.#isDiskSlow) this.#followActiveController();
  }

  /**
   * Takes the metadata from the active controller. A standby publishes a change only after its own
   * flush, so following one makes every failover wait for a disk that the quorum does not wait for.
   */
  #followActiveController(): void {
    const active = this.membership.activeController;
    if (active !== undefined) this.#metadata.switchTo(active);
  }

  get #isController(): boolean {
    return this.#options.voters !== undefined;
  }
}

/** Prefers the controller in this process, which cannot fail independently of the broker. */
function localFirst(controllers: readonly PeerAddress[], self: NodeId): PeerAddress[] {
  return [
    ...controllers.filter(({ nodeId }) => nodeId === self),
    ...controllers.filter(({ nodeId }) => nodeId !== self),
  ];
}

/** The peers whose node IDs are not among the excluded ones. */
export function excluding(
  peers: readonly PeerAddress[],
  excluded: readonly PeerAddress[],
): PeerAddress[] {
  return peers.filter(({ nodeId }) => excluded.every((peer) => peer.nodeId !== nodeId));
}

function logLease(logger: Logger, isHeld: boolean): void {
  if (isHeld) logger.info('lease-held', 'Acquired the broker lease from the controller.');
  else
    logger.warn(
      'lease-lost',
      'Lost the broker lease. Writes with acks=none or acks=leader are rejected and metadata is marked stale until a controller renews it.',
    );
}

/** Fencing is a warning unless it is the expected end of a controlled shutdown. */
export function logFencing(logger: Logger, isFenced: boolean, isStopping: boolean): void {
  if (!isFenced) logger.info('broker-unfenced', 'The controller unfenced this broker.');
  else if (isStopping)
    logger.info('broker-fenced', 'The controller fenced this broker for its controlled shutdown.');
  else logger.warn('broker-fenced', 'The controller fenced this broker.');
}

function abandonedError(): HighwaterError {
  return new HighwaterError(
    'STALE_BROKER_EPOCH',
    'this broker followed the side of a metadata fork that was not chosen; start it again, and it will set its logs aside and rejoin',
  );
}

function supersededError(nodeId: NodeId): HighwaterError {
  return new HighwaterError(
    'STALE_BROKER_EPOCH',
    `a later incarnation of this node is registered: another process was started as node ${nodeId}, ` +
      'so this one is exiting. Run "highwater cluster describe" to find its address, and keep only one of the two',
  );
}
