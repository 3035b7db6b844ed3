/**
 * Manages all peer links of one node. A peer link is a connection between two nodes that
 * multiplexes flow-controlled streams.
 *
 * A node opens streams only on links that it dialled, so two nodes may have links in each
 * direction and simultaneous dials need no tie-break. Streams to the node itself use an in-process
 * loopback.
 *
 * Records travel on a link of their own. On a thin network they fill the socket's buffers for many
 * seconds, and a broker's lease would run out while its renewal waited behind them.
 *
 * Links are dialled on demand. The first redial after a stable link is immediate, so that a crashed
 * peer is detected quickly. Later attempts back off while opened streams wait. Callers can
 * therefore reopen a stream to an unreachable peer without a backoff of their own.
 */

import type { NodeId } from '../model/ids.ts';
import { invariant } from '../model/invariant.ts';
import { formatHostPort } from '../model/network/host-port.ts';
import type { Clock } from '../runtime/clock.ts';
import type {
  LinkAcceptor,
  LinkCloseReason,
  LinkEndpoint,
  LinkStream,
  LinkStreamHandlers,
  LinkStreamKind,
  LinkWatcher,
  PeerAddress,
  PeerIdentity,
} from '../runtime/link.ts';
import type { Logger } from '../runtime/logger.ts';
import type { Random } from '../runtime/random.ts';
import { RateLimitedLogger } from '../runtime/rate-limited-logger.ts';
import { endOfTick } from '../runtime/tick.ts';
import { DialScheduler, peerKey } from './dial-scheduler.ts';
import { LinkSession } from './link-session.ts';
import { createLoopbackNetwork } from './loopback-network.ts';
import { PeerRoundTrips } from './round-trips.ts';
import { defaultLinkTimings, type LinkTimings } from './timings.ts';
import type { Wire, WireHandlers, WireListener, WireNetwork } from './wire.ts';

const failureLogIntervalMs = 10_000;

type Traffic = 'records' | 'control';

function trafficOf(kind: LinkStreamKind): Traffic {
  return kind === 'replication' || kind === 'forward' ? 'records' : 'control';
}

/** Replaces the handlers of a stream that this node opens. */
export type StreamWrapper = (
  peer: NodeId,
  kind: LinkStreamKind,
  handlers: LinkStreamHandlers,
) => LinkStreamHandlers;

export interface LinkEndpointOptions {
  /** Fixed for the endpoint's lifetime. A node creates a new endpoint after joining a cluster. */
  readonly identity: PeerIdentity;
  /** Supplies `PeerIdentity.metadataRevision` for each handshake. */
  readonly metadataRevision?: () => number | undefined;
  readonly network: WireNetwork;
  readonly wrapStream?: StreamWrapper;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly timings?: Partial<LinkTimings>;
  /** Fallback addresses for peers that cannot be reached at their address in the metadata. */
  readonly configuredPeers?: readonly PeerAddress[];
}

export function createLinkEndpoint(options: LinkEndpointOptions): LinkEndpoint {
  return new Endpoint(options);
}

class Endpoint implements LinkEndpoint {
  readonly closedAtMs = new Map<NodeId, number>();
  readonly roundTrips = new PeerRoundTrips((incarnation) => this.#linkCounts.has(incarnation));
  readonly #options: LinkEndpointOptions;
  readonly #timings: LinkTimings;
  readonly #dials: Readonly<Record<Traffic, DialScheduler>>;
  /** For failures that repeat: port scanners, other clusters and unreachable peers. */
  readonly #failureLog: RateLimitedLogger;
  readonly #watchers: LinkWatcher[] = [];
  /** Established links per peer incarnation. Watchers see the first come up and the last go down. */
  readonly #linkCounts = new Map<string, number>();
  readonly #loopback: WireNetwork;
  readonly #acceptors = new Map<LinkStreamKind, LinkAcceptor>();
  /** Outbound links by traffic and `peerKey`, including those still waiting to be dialled. */
  readonly #outbound = new Map<string, LinkSession>();
  readonly #sessions = new Set<LinkSession>();
  readonly #listeners: WireListener[] = [];
  #isClosed = false;

  constructor(options: LinkEndpointOptions) {
    this.#options = options;
    this.#timings = { ...defaultLinkTimings, ...options.timings };
    const { clock, random, logger, configuredPeers = [] } = options;
    const scheduler = () => new DialScheduler(this.#timings, configuredPeers, clock, random);
    this.#dials = { records: scheduler(), control: scheduler() };
    this.#failureLog = new RateLimitedLogger(logger, clock, { windowMs: failureLogIntervalMs });
    this.#loopback = createLoopbackNetwork(clock, (wire) => this.#accept(wire));
  }

  async listen(host: string, port: number): Promise<number> {
    invariant(!this.#isClosed, 'cannot listen on a closed link endpoint');
    const listener = await this.#options.network.listen(host, port, (wire) => this.#accept(wire));
    this.#listeners.push(listener);
    return listener.port;
  }

  accept(kind: LinkStreamKind, acceptor: LinkAcceptor): void {
    invariant(!this.#acceptors.has(kind), `an acceptor for ${kind} streams is already registered`);
    this.#acceptors.set(kind, acceptor);
  }

  watch(watcher: LinkWatcher): void {
    this.#watchers.push(watcher);
  }

  open(to: PeerAddress, kind: LinkStreamKind, handlers: LinkStreamHandlers): LinkStream {
    if (this.#isClosed) return this.#failedStream(handlers, 'local');
    const session = this.#sessionTo(to, trafficOf(kind));
    if (session.canOpenStream)
      return session.open(kind, this.#options.wrapStream?.(to.nodeId, kind, handlers) ?? handlers);
    this.#options.logger.warn(
      'link-streams-exhausted',
      'Cannot open a stream: the peer link is at its stream limit.',
      {
        peer: to.nodeId,
        kind,
      },
    );
    return this.#failedStream(handlers, 'local');
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const session of [...this.#sessions])
      session.fail('local', 'this node closed its peer endpoint');
    await Promise.all(this.#listeners.map((listener) => listener.close()));
    // Streams receive `onClose` on the next tick.
    await endOfTick(this.#options.clock);
  }

  #failedStream(handlers: LinkStreamHandlers, reason: LinkCloseReason): LinkStream {
    this.#options.clock.soon(() => handlers.onClose(reason));
    return { send: () => false, consumed() {}, close() {} };
  }

  #sessionTo(to: PeerAddress, traffic: Traffic): LinkSession {
    const key = `${traffic} ${peerKey(to)}`;
    const dials = this.#dials[traffic];
    const existing = this.#outbound.get(key);
    if (existing !== undefined) return existing;
    const session = this.#newSession(to, (down) => {
      this.#outbound.delete(key);
      dials.onLinkEnded(to, down.upMs);
    });
    this.#outbound.set(key, session);
    dials.schedule(to, () => {
      if (session.isDown) return;
      const network =
        to.nodeId === this.#options.identity.nodeId ? this.#loopback : this.#options.network;
      const address = dials.nextAddress(to);
      session.attachOutbound(network.dial(address, session), address === to);
    });
    return session;
  }

  #accept(wire: Wire): WireHandlers {
    const session = this.#newSession(undefined, () => {});
    session.attachInbound(wire);
    if (this.#isClosed) session.fail('local', 'this node closed its peer endpoint');
    return session;
  }

  #newSession(
    dialled: PeerAddress | undefined,
    onEnded: (session: LinkSession) => void,
  ): LinkSession {
    const { clock, identity } = this.#options;
    const session = new LinkSession({
      clock,
      local: identity,
      metadataRevision: this.#options.metadataRevision,
      timings: this.#timings,
      dialled,
      findAcceptor: (kind) => this.#acceptors.get(kind),
      onUp: ({ remote }, peer) => {
        this.#onLinkUp(peer, remote);
        if (dialled === undefined)
          for (const dials of Object.values(this.#dials)) dials.onInboundLink(peer);
      },
      onRoundTrip: (peer, sampleMs) => {
        if (peer.nodeId !== identity.nodeId) this.roundTrips.record(peer, sampleMs);
      },
      onOtherCluster: (peer) => this.#notify((watcher) => watcher.onOtherCluster?.(peer)),
      onWireClosed: (closed) => this.#sessions.delete(closed),
      onDown: (down, reason, detail) => {
        onEnded(down);
        const { peer, remote } = down;
        if (peer === undefined) this.#logFailedAttempt(dialled, remote, reason, detail);
        else this.#onLinkDown(peer, remote, reason, detail);
      },
    });
    this.#sessions.add(session);
    return session;
  }

  #onLinkUp(peer: PeerIdentity, remote: string): void {
    const { logger, identity } = this.#options;
    const fields = { peer: peer.nodeId, incarnation: peer.incarnationId, remote };
    logger.info('link-up', 'Peer link established.', fields);
    if (peer.nodeId === identity.nodeId) return;
    const count = this.#linkCounts.get(peer.incarnationId) ?? 0;
    this.#linkCounts.set(peer.incarnationId, count + 1);
    if (count === 0) this.#notify((watcher) => watcher.onUp(peer));
  }

  #onLinkDown(peer: PeerIdentity, remote: string, reason: LinkCloseReason, detail: string): void {
    const { logger, clock } = this.#options;
    this.closedAtMs.set(peer.nodeId, clock.now());
    const fields = { peer: peer.nodeId, incarnation: peer.incarnationId, reason, detail, remote };
    if (reason === 'closed' || reason === 'local')
      logger.info('link-down', 'Peer link closed.', fields);
    else logger.warn('link-down', 'Peer link failed.', fields);
    const count = this.#linkCounts.get(peer.incarnationId) ?? 0;
    if (count > 1) this.#linkCounts.set(peer.incarnationId, count - 1);
    if (count !== 1) return;
    this.#linkCounts.delete(peer.incarnationId);
    this.#notify((watcher) => watcher.onDown(peer, reason));
  }

  /** Logs a connection that never completed the handshake. `to` is undefined if it was inbound. */
  #logFailedAttempt(
    to: PeerAddress | undefined,
    remote: string,
    reason: LinkCloseReason,
    detail: string,
  ): void {
    if (reason === 'local') return;
    if (to === undefined) {
      const message = 'Inbound peer connection closed before the handshake completed.';
      this.#failureLog.warn(
        'link-rejected',
        message,
        { reason, detail, remote },
        `inbound ${reason}`,
      );
      return;
    }
    const fields = { peer: to.nodeId, address: formatHostPort(to), reason, detail };
    const key = `outbound ${to.nodeId} ${reason}`;
    this.#failureLog.warn('link-failed', 'Cannot connect to peer.', fields, key);
  }

  /** Deferred, because a watcher may open or close streams. Notifications keep their order. */
  #notify(callback: (watcher: LinkWatcher) => void): void {
    this.#options.clock.soon(() => this.#watchers.forEach(callback));
  }
}
