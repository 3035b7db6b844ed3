/**
 * All replication streams of a broker: a `FollowerFeed` for each follower broker, and a
 * `ReplicaReceiver` for each leader broker. A broken stream is reopened with backoff for as long as
 * a local replica follows that leader.
 */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import { Backoff, type BackoffPolicy } from '../../proto/runtime/backoff.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import type { OpenStream, Report, RespondToOpen } from './core/effects.ts';
import { ReplicaReceiver } from './follower/replica-receiver.ts';
import { FollowerFeed } from './leader/follower-feed.ts';
import { isReplicaThrottled, throttledRate } from './leader/throttle.ts';
import type { Replica, ReplicaLookup } from './replica.ts';

export interface ReplicationStreamsOptions {
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lookup: ReplicaLookup;
  /** A broker's peer address according to the metadata, if it is known. */
  readonly addressOf: (node: NodeId) => PeerAddress | undefined;
  readonly reassignments: ReassignmentPolicy;
}

/**
 * Limits how fast new replicas copy existing records, since clients and in-sync followers share the
 * leader's disk and network. Records appended after a replica was added are not throttled, so a
 * reassignment finishes however fast the partition is written.
 */
interface ReassignmentPolicy {
  /** The limit across all reassignments that this broker serves; 0 means unlimited. */
  readonly bytesPerSecond: number;
  isThrottled(topicId: TopicId, partition: PartitionNumber, follower: NodeId): boolean;
}

/** Creates the policy that follows this broker's metadata. */
export function reassignmentPolicy(
  bytesPerSecond: number,
  image: () => MetadataImage,
): ReassignmentPolicy {
  return {
    bytesPerSecond,
    isThrottled: (topicId, partition, follower) => {
      const topic = image().topics.get(topicId);
      const state = topic?.partitions.get(partition);
      return (
        topic !== undefined &&
        state !== undefined &&
        isReplicaThrottled({ topic, partition: state }, follower)
      );
    },
  };
}

/** Counts from a failure, so it never cuts short a slow attempt. */
const reconnectBackoff: BackoffPolicy = { minMs: 20, maxMs: 1_000 };

interface LeaderConnection {
  receiver: ReplicaReceiver | undefined;
  /** Replicas that follow this leader and are waiting to reopen their streams. */
  readonly waiting: Set<Replica>;
  readonly backoff: Backoff;
  isBackingOff: boolean;
}

export class ReplicationStreams {
  readonly #options: ReplicationStreamsOptions;
  readonly #feeds = new Map<NodeId, Set<FollowerFeed>>();
  readonly #connections = new Map<NodeId, LeaderConnection>();
  readonly #lostAtMs = new Map<NodeId, number>();
  /** The callbacks of the reachability probes in flight. */
  readonly #probes = new Map<NodeId, (() => void)[]>();
  readonly #throttle: TokenBucket;
  #isClosed = false;

  constructor(options: ReplicationStreamsOptions) {
    this.#options = options;
    const { reassignments } = options;
    this.#throttle = new TokenBucket(options.clock, reassignments.bytesPerSecond || Infinity);
    options.endpoint.accept('replication', (stream, peer) => {
      const { lookup, clock, logger } = options;
      const feed = new FollowerFeed({
        follower: peer.nodeId,
        stream,
        lookup,
        throttle: this.#throttle,
        isThrottled: ({ topicId, partition }) =>
          reassignments.isThrottled(topicId, partition, peer.nodeId),
        clock,
        logger,
        onClosed: (closed) => this.#feeds.get(peer.nodeId)?.delete(closed),
      });
      this.#feeds.set(peer.nodeId, (this.#feeds.get(peer.nodeId) ?? new Set()).add(feed));
      return feed.handlers;
    });
  }

  /** When the stream from each leader broke, until it reopens. It is the first sign of a crash. */
  get lostLeaders(): ReadonlyMap<NodeId, number> {
    return this.#lostAtMs;
  }

  /** The rate at which this broker reads its logs for reassignments. */
  get reassignmentBytesPerSecond(): number {
    return this.#throttle.tokensPerSecond;
  }

  /** Applies the rate limits that operators have set for broker `self` and its followers. */
  updateThrottle(image: MetadataImage, self: NodeId): void {
    this.#throttle.setRate(
      throttledRate(image, self, this.#options.reassignments.bytesPerSecond || Infinity),
    );
  }

  respondToOpen(replica: Replica, effect: RespondToOpen): void {
    for (const feed of this.#feeds.get(effect.follower) ?? []) feed.respondToOpen(replica, effect);
  }

  stopFollower(replica: Replica, follower: NodeId, stream: number): void {
    for (const feed of this.#feeds.get(follower) ?? []) feed.stop(replica, stream);
  }

  /** Delivers `leader-reachable` to a follower without a stream, after the backoff delay. */
  scheduleReopen(replica: Replica, leader: NodeId): void {
    if (this.#isClosed) return;
    const connection = this.#connectionTo(leader);
    connection.waiting.add(replica);
    this.#backOff(leader, connection);
  }

  /**
   * Opens a partition's stream, connecting first if needed. A failure arrives as `stream-closed`.
   */
  open(replica: Replica, effect: OpenStream): void {
    const connection = this.#connectionTo(effect.leader);
    if (connection.receiver === undefined && !connection.isBackingOff)
      connection.receiver = this.#connect(effect.leader, connection);
    if (connection.receiver !== undefined) connection.receiver.open(replica, effect);
    else
      this.#options.clock.soon(() =>
        replica.step({ kind: 'stream-closed', stream: effect.stream }),
      );
  }

  report(replica: Replica, effect: Report): void {
    this.#connections.get(effect.leader)?.receiver?.report(replica, effect);
  }

  /** Closes the stream of a replica that no longer follows `leader`. */
  forget(replica: Replica, leader: NodeId): void {
    const connection = this.#connections.get(leader);
    connection?.waiting.delete(replica);
    connection?.receiver?.forget(replica);
  }

  /** Probes `node` by opening a stream to it, and calls back only if that succeeds. */
  whenReachable(node: NodeId, onReachable: () => void): void {
    const address = this.#options.addressOf(node);
    if (address === undefined || this.#isClosed) return;
    const pending = this.#probes.get(node);
    if (pending !== undefined) return void pending.push(onReachable);
    const callbacks = [onReachable];
    this.#probes.set(node, callbacks);
    const endProbe = (): boolean =>
      this.#probes.get(node) === callbacks && this.#probes.delete(node);
    const stream = this.#options.endpoint.open(address, 'replication', {
      onOpen: () => {
        endProbe();
        stream.close();
        for (const callback of callbacks) callback();
      },
      onFrame: () => undefined,
      onClose: (reason) => {
        if (!endProbe() || reason === 'local') return;
        const text =
          'Cannot reach the target of a leadership transfer; this broker remains the leader.';
        this.#options.logger.warn('successor-unreachable', text, { successor: node, reason });
      },
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const feeds of this.#feeds.values()) for (const feed of [...feeds]) feed.close();
    for (const connection of this.#connections.values()) connection.receiver?.close();
    this.#throttle.close();
  }

  #connectionTo(leader: NodeId): LeaderConnection {
    return this.#connections.getOrInsertComputed(leader, () => {
      const backoff = new Backoff(reconnectBackoff);
      return { receiver: undefined, waiting: new Set(), backoff, isBackingOff: false };
    });
  }

  /** Connects if necessary, then lets every waiting replica reopen its stream. */
  #reopenWaiting(leader: NodeId, connection: LeaderConnection): void {
    if (this.#isClosed || connection.waiting.size === 0 || connection.isBackingOff) return;
    connection.receiver ??= this.#connect(leader, connection);
    if (connection.receiver === undefined) return this.#backOff(leader, connection);
    const waiting = [...connection.waiting];
    connection.waiting.clear();
    for (const replica of waiting) replica.step({ kind: 'leader-reachable', node: leader });
  }

  #connect(leader: NodeId, connection: LeaderConnection): ReplicaReceiver | undefined {
    const address = this.#options.addressOf(leader);
    if (address === undefined) return undefined;
    const { clock, logger, endpoint } = this.#options;
    return new ReplicaReceiver({
      leader,
      clock,
      logger,
      openLink: (handlers) =>
        endpoint.open(address, 'replication', {
          ...handlers,
          onOpen: () => {
            this.#lostAtMs.delete(leader);
            connection.backoff.reset();
          },
        }),
      // Occasional rejections from a leader with stale metadata must not add up on a long-lived
      // link.
      onOpenAccepted: () => connection.backoff.reset(),
      onClosed: () => {
        connection.receiver = undefined;
        if (!this.#lostAtMs.has(leader)) this.#lostAtMs.set(leader, clock.now());
        this.#backOff(leader, connection);
      },
    });
  }

  #backOff(leader: NodeId, connection: LeaderConnection): void {
    if (connection.isBackingOff || this.#isClosed) return;
    connection.isBackingOff = true;
    this.#options.clock.after(connection.backoff.nextDelayMs(), () => {
      connection.isBackingOff = false;
      this.#reopenWaiting(leader, connection);
    });
  }
}
