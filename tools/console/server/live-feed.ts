/**
 * Pushes cluster state to browsers as server-sent events. A few times a second, the changes are
 * computed once, and each subscriber is sent those that it may see.
 * With no subscribers, the feed does no work.
 */

import type { ClusterStatus } from '../../../broker/metrics/node-view.ts';
import type { PeerTelemetry } from '../../../broker/metrics/telemetry.ts';
import type { Resource } from '../../../broker/security/authorizer.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { PeerAddress } from '../../../proto/runtime/link.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../../proto/runtime/sliced-work.ts';
import type { EventRow, FeedMessage, StateMessage, UsageResponse } from '../messages.ts';
import { ClusterRows, type ClusterSample, usageRows } from './cluster-rows.ts';
import type { EventFollower } from './event-follower.ts';

export interface LiveFeedOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly telemetry: PeerTelemetry;
  readonly events: EventFollower;
  /** This node's current view of the cluster. */
  readonly view: () => ClusterStatus;
}

/** The part of an HTTP response that the feed writes to. */
export interface FeedSink {
  readonly writableLength: number;
  write(text: string): boolean;
  /** Closes after buffered data has been sent. */
  end(): void;
  /** Closes immediately. */
  destroy(): void;
}

/** What the user behind a browser may see. */
export interface Viewer {
  mayDescribe(resource: Resource): boolean;
  maySeeEvent(event: EventRow): boolean;
}

const intervalMs = 250;
/** After an update with more rows than this, the next one comes twice as late. */
const largeUpdateRows = 3_000;
/** Each update visits every replica, so large clusters update less often. */
const replicasPerIntervalMs = 6;
/** Browsers show a node as silent once its report is 1.5 s old. */
const maxIntervalMs = 1_000;
/** Per browser: enough for a snapshot of a few thousand partitions plus a few deltas. */
const maxUnsentBytes = 4 * 1024 * 1024;
const stallTimeoutMs = 30_000;

export class LiveFeed {
  readonly #options: LiveFeedOptions;
  readonly #clients = new Map<FeedClient, Viewer>();
  /** The ACLs at the last update. Undefined while the metadata is stale, as it is during start-up. */
  #acls: MetadataImage['acls'] | undefined;
  #rows = new ClusterRows();
  #timer: Timer | undefined;
  #isRunning = false;

  constructor(options: LiveFeedOptions) {
    this.#options = options;
  }

  /** Reuses the feed's telemetry, so it is empty unless a browser is subscribed. */
  usage(viewer: Viewer): UsageResponse {
    const brokers = usageRows(this.#sample()).map((broker) => ({
      ...broker,
      topics: broker.topics.filter(({ topic }) =>
        viewer.mayDescribe({ kind: 'topic', name: topic }),
      ),
    }));
    return { brokers };
  }

  /** Adds a browser and returns a function that removes it. */
  subscribe(sink: FeedSink, viewer: Viewer): () => void {
    const client = new FeedClient(sink);
    this.#clients.set(client, viewer);
    const { nodeId } = this.#options;
    const clusterId = this.#options.view().image.clusterId ?? '';
    client.send(encodeEvent({ kind: 'hello', node: nodeId, clusterId }));
    if (!this.#isRunning) this.#onTimer();
    return () => {
      this.#clients.delete(client);
      if (this.#clients.size === 0) this.#stop();
    };
  }

  close(): void {
    for (const client of this.#clients.keys()) client.end();
    this.#clients.clear();
    this.#stop();
  }

  #stop(): void {
    this.#timer?.cancel();
    this.#isRunning = false;
    this.#rows = new ClusterRows();
    this.#options.telemetry.disconnect();
  }

  /** Starts an update, which is abandoned if the feed stops meanwhile. */
  #onTimer(): void {
    const rows = this.#rows;
    const { clock } = this.#options;
    const isActive = (): boolean => this.#rows === rows;
    this.#isRunning = true;
    slicedJob({ lane: schedulerOf(clock).background, operation: 'console-feed', isActive }, () =>
      this.#update(),
    )();
  }

  *#update(): Steps {
    const { clock, telemetry, events } = this.#options;
    const sample = this.#sample();
    const { image } = sample;
    const delta = yield* this.#rows.delta(sample);
    this.#applyAcls(sample);
    yield* this.#broadcast(sample, delta);
    yield 0;
    telemetry.poll(peerAddresses(image));
    void events.poll();
    const rows = delta.replicas.length + delta.partitions.length;
    const replicas = delta.nodes.reduce((sum, node) => sum + node.replicas, 0);
    const delayMs = Math.max(
      rows > largeUpdateRows ? intervalMs * 2 : intervalMs,
      Math.min(maxIntervalMs, Math.round(replicas / replicasPerIntervalMs)),
    );
    this.#timer = clock.after(delayMs, () => this.#onTimer());
  }

  *#broadcast(sample: ClusterSample, delta: StateMessage): Steps {
    const { events } = this.#options;
    const newEvents = events.take();
    let snapshot: StateMessage | undefined;
    // Viewers from whom nothing is hidden share the encoded text.
    const encoded = new Map<StateMessage, string>();
    const encode = (viewer: Viewer, state: StateMessage, rows: readonly EventRow[]): string[] => {
      const shown = this.#rows.restrict(state, (name) =>
        viewer.mayDescribe({ kind: 'topic', name }),
      );
      const text = encoded.getOrInsertComputed(shown, () => encodeEvent(shown));
      const visible = rows.filter((event) => viewer.maySeeEvent(event));
      return visible.length > 0 || state === snapshot
        ? [text, encodeEvent({ kind: 'events', events: visible })]
        : [text];
    };
    for (const [client, viewer] of this.#clients) {
      yield 10;
      if (!this.#clients.has(client) || !client.isWritable(sample.nowMs)) continue;
      client.update(encode(viewer, delta, newEvents), () => {
        snapshot ??= this.#rows.snapshot(sample);
        return encode(viewer, snapshot, events.recent);
      });
    }
  }

  /** After a change of ACLs, a viewer needs the topics that it could not see before, or has lost access. */
  #applyAcls({ image, isStale }: ClusterSample): void {
    const acls = isStale ? undefined : image.acls;
    if (acls === this.#acls) return;
    this.#acls = acls;
    for (const [client, viewer] of this.#clients) {
      client.requireSnapshot();
      if (viewer.mayDescribe({ kind: 'cluster' })) continue;
      this.#clients.delete(client);
      client.end();
    }
  }

  #sample(): ClusterSample {
    const { clock, telemetry, view } = this.#options;
    return {
      ...view(),
      timestampMs: clock.wall(),
      nowMs: clock.now(),
      telemetry: (node) => telemetry.latest(node),
    };
  }
}

/**
 * One browser's stream. A browser that falls behind skips deltas and gets a snapshot once it has
 * caught up. One that stops reading is disconnected, and reconnects by itself.
 */
export class FeedClient {
  readonly #sink: FeedSink;
  #behindSince: number | undefined;
  /** The backlog at the last check, to detect progress. */
  #unsentBytes = 0;
  #needsSnapshot = true;

  constructor(sink: FeedSink) {
    this.#sink = sink;
  }

  /** Whether to send an update now. Destroys a stream that has been stalled for too long. */
  isWritable(nowMs: number): boolean {
    if (this.#behindSince !== undefined) {
      const { writableLength } = this.#sink;
      if (writableLength > 0) {
        // A large snapshot can take long on a slow connection, so any progress resets the timeout.
        if (writableLength < this.#unsentBytes) this.#behindSince = nowMs;
        this.#unsentBytes = writableLength;
        if (nowMs - this.#behindSince > stallTimeoutMs) this.#sink.destroy();
        return false;
      }
      this.#behindSince = undefined;
      return true;
    }
    if (this.#sink.writableLength <= maxUnsentBytes) return true;
    this.#behindSince = nowMs;
    this.#unsentBytes = this.#sink.writableLength;
    this.#needsSnapshot = true;
    return false;
  }

  /** Sends the changes, or a snapshot if this browser has missed earlier ones. */
  update(changes: readonly string[], snapshot: () => readonly string[]): void {
    for (const text of this.#needsSnapshot ? snapshot() : changes) this.send(text);
    this.#needsSnapshot = false;
  }

  requireSnapshot(): void {
    this.#needsSnapshot = true;
  }

  send(text: string): void {
    this.#sink.write(text);
  }

  end(): void {
    this.#sink.end();
  }
}

function encodeEvent(message: FeedMessage): string {
  return `data: ${JSON.stringify(message)}\n\n`;
}

/** The peer addresses of all voters and brokers. */
function peerAddresses(image: MetadataImage): PeerAddress[] {
  const peers = new Map<NodeId, PeerAddress>();
  for (const { nodeId, host, port } of image.voters) peers.set(nodeId, { nodeId, host, port });
  image.brokers.forEach(({ nodeId, peerHost: host, peerPort: port }) =>
    peers.set(nodeId, { nodeId, host, port }),
  );
  return [...peers.values()];
}
