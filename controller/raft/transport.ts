/**
 * Carries Raft messages over the peer link, with one outgoing stream per voter that is reopened
 * whenever it closes.
 *
 * A response uses the sender's incoming stream if the sender's address is unknown, or if it is a
 * leader that cannot be dialled. That leader may have a new address, which this member can only
 * learn by replicating its log.
 *
 * Delivery is best effort, since the core retries. Messages to a peer without flow-control credit
 * are dropped, and `onPeerLost` fires once it has credit again.
 */

import type { History } from '../../proto/metadata/history.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type {
  LinkCloseReason,
  LinkEndpoint,
  LinkStream,
  LinkStreamHandlers,
  PeerIdentity,
} from '../../proto/runtime/link.ts';
import { decodeMessage, encodeMessage } from './codec.ts';
import type { Envelope } from './core/messages.ts';
import { type Voter, type VoterId, voterId } from './core/voter.ts';

interface QuorumTransportHandlers {
  /** Call `done` after handling the message, to return flow-control credit to the sender. */
  onMessage(message: Envelope, done: () => void): void;
  /** Messages to the peer may have been lost. */
  onPeerLost(peer: VoterId): void;
  /** The peer's address refuses connections. */
  onPeerGone(peer: Voter): void;
}

export interface QuorumTransport {
  start(handlers: QuorumTransportHandlers): void;
  /** Keeps outgoing streams to exactly these members. */
  setPeers(voters: readonly Voter[]): void;
  send(message: Envelope): void;
  close(): void;
}

/** Messages buffered while a stream opens: enough for an election, but not for replication. */
const maxBufferedMessages = 16;
/** The delay before reopening a stream that a running peer rejected or closed quickly. */
const reopenDelayMs = 100;

/** Compares the members' metadata histories before a message reaches the core. */
export interface MessageGuard {
  historyFor(peer: VoterId): History | undefined;
  admits(message: Envelope): boolean;
}

interface LinkTransportOptions {
  readonly endpoint: LinkEndpoint;
  readonly clock: Clock;
  readonly self: VoterId;
  readonly guard?: MessageGuard;
}

export function createLinkTransport(options: LinkTransportOptions): QuorumTransport {
  return new LinkTransport(options);
}

interface OutgoingStream {
  readonly voter: Voter;
  stream: LinkStream | undefined;
  /** When the stream opened, or undefined while it is opening. */
  openedMs: number | undefined;
  /** The stream has no flow-control credit, so messages are dropped. */
  isBlocked: boolean;
  /** The number of messages sent before the stream opened. */
  waiting: number;
}

class LinkTransport implements QuorumTransport {
  readonly #endpoint: LinkEndpoint;
  readonly #clock: Clock;
  readonly #self: VoterId;
  readonly #guard: MessageGuard | undefined;
  readonly #outgoing = new Map<VoterId, OutgoingStream>();
  readonly #incoming = new Map<VoterId, LinkStream>();
  #handlers: QuorumTransportHandlers | undefined;
  #isClosed = false;

  constructor(options: LinkTransportOptions) {
    this.#guard = options.guard;
    this.#endpoint = options.endpoint;
    this.#clock = options.clock;
    this.#self = options.self;
  }

  start(handlers: QuorumTransportHandlers): void {
    this.#handlers = handlers;
    this.#endpoint.accept('raft', (stream, peer) => this.#onAccepted(stream, peer));
  }

  setPeers(voters: readonly Voter[]): void {
    if (this.#isClosed) return;
    for (const voter of voters) {
      if (voter.id === this.#self) continue;
      const existing = this.#outgoing.get(voter.id);
      if (existing?.voter.host === voter.host && existing.voter.port === voter.port) continue;
      // Close any stream to the voter's previous address.
      this.#outgoing.delete(voter.id);
      existing?.stream?.close();
      this.#open({ voter, stream: undefined, openedMs: undefined, isBlocked: false, waiting: 0 });
    }
    for (const [id, { stream }] of this.#outgoing) {
      if (voters.some((voter) => voter.id === id)) continue;
      this.#outgoing.delete(id);
      stream?.close();
    }
  }

  send(message: Envelope): void {
    const outgoing = this.#outgoing.get(message.to);
    const incoming = this.#incoming.get(message.to);
    const history = this.#guard?.historyFor(message.to);
    const { header, payload } = encodeMessage({ ...message, history });
    const usesIncoming =
      incoming !== undefined && outgoing?.openedMs === undefined && isReplicationResponse(message);
    if (outgoing === undefined || usesIncoming) {
      incoming?.send(header, payload);
      return;
    }
    if (outgoing.stream === undefined || outgoing.isBlocked) return;
    if (outgoing.openedMs === undefined && ++outgoing.waiting > maxBufferedMessages) return;
    outgoing.isBlocked = !outgoing.stream.send(header, payload);
  }

  close(): void {
    this.#isClosed = true;
    for (const { stream } of this.#outgoing.values()) stream?.close();
    for (const stream of this.#incoming.values()) stream.close();
    this.#outgoing.clear();
    this.#incoming.clear();
  }

  #open(outgoing: OutgoingStream): void {
    const { voter } = outgoing;
    this.#outgoing.set(voter.id, outgoing);
    outgoing.openedMs = undefined;
    outgoing.isBlocked = false;
    outgoing.waiting = 0;
    const { nodeId, host, port } = voter;
    const isCurrent = () => this.#outgoing.get(voter.id) === outgoing && !this.#isClosed;
    const stream = this.#endpoint.open({ nodeId, host, port }, 'raft', {
      ...this.#frameReader(() => stream, voter.id),
      onOpen: () => {
        outgoing.openedMs = this.#clock.now();
        if (outgoing.waiting > maxBufferedMessages) this.#handlers?.onPeerLost(voter.id);
      },
      onDrain: () => {
        outgoing.isBlocked = false;
        this.#handlers?.onPeerLost(voter.id);
      },
      onClose: (reason) => {
        outgoing.stream = undefined;
        if (isCurrent()) this.#onClosed(outgoing, reason, isCurrent);
      },
    });
    outgoing.stream = stream;
  }

  #onClosed(outgoing: OutgoingStream, reason: LinkCloseReason, isCurrent: () => boolean): void {
    const { openedMs } = outgoing;
    if (openedMs !== undefined) this.#handlers?.onPeerLost(outgoing.voter.id);
    if (reason === 'refused') this.#handlers?.onPeerGone(outgoing.voter);
    // The link already backs off failed dials. Only a peer that keeps closing streams needs a
    // delay.
    const mayReopenNow =
      openedMs === undefined
        ? reason === 'refused' || reason === 'unreachable'
        : this.#clock.now() - openedMs >= reopenDelayMs;
    this.#clock.after(mayReopenNow ? 0 : reopenDelayMs, () => {
      if (isCurrent()) this.#open(outgoing);
    });
  }

  #onAccepted(stream: LinkStream, peer: PeerIdentity): LinkStreamHandlers {
    const id = voterId(peer.nodeId, peer.storageId);
    this.#incoming.set(id, stream);
    const { onFrame } = this.#frameReader(() => stream, id);
    return {
      onFrame: (header, payload) => {
        // Prefer the stream in use. The newest one may have arrived late from a dead process.
        this.#incoming.set(id, stream);
        onFrame(header, payload);
      },
      onClose: () => {
        if (this.#incoming.get(id) === stream) this.#incoming.delete(id);
      },
    };
  }

  /** Decodes frames, and closes the stream if one is malformed or claims a different sender. */
  #frameReader(getStream: () => LinkStream, peer: VoterId): Pick<LinkStreamHandlers, 'onFrame'> {
    return {
      onFrame: (header, payload) => {
        const stream = getStream();
        const message = tryDecode(header, payload);
        if (message?.from !== peer) {
          stream.close();
          return;
        }
        const done = (): void => stream.consumed(payload.length);
        if (this.#guard?.admits(message) === false) done();
        else this.#handlers?.onMessage(message, done);
      },
    };
  }
}

/** Excludes votes: a voter at an unannounced address must not win, as no broker could find it. */
function isReplicationResponse({ body: { kind } }: Envelope): boolean {
  return kind === 'append-accepted' || kind === 'append-rejected' || kind === 'snapshot-progress';
}

function tryDecode(header: Buffer, payload: Buffer): Envelope | undefined {
  try {
    return decodeMessage(header, payload);
  } catch {
    // The caller closes the stream. Malformed input has no other effect (rule ignore-stale-messages).
    return undefined;
  }
}
