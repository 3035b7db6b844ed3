/**
 * Tracks the streams of one peer link, limits their number and routes incoming frames to them.
 *
 * Stream IDs only increase. A frame for a closed stream is late and is dropped, while a frame for
 * an ID that was never opened is a protocol violation.
 */
import { HighwaterError } from '../model/errors.ts';
import { limits } from '../model/limits/limits.ts';
import type { Clock } from '../runtime/clock.ts';
import type {
  LinkAcceptor,
  LinkCloseReason,
  LinkStream,
  LinkStreamHandlers,
  LinkStreamKind,
  PeerIdentity,
} from '../runtime/link.ts';
import { encodeOpen, frameType, readClose, readCredit, readOpen } from './frame.ts';
import { noCluster } from './hello.ts';
import { LinkStreamEnd, type StreamCarrier } from './link-stream.ts';
import type { Outbox } from './outbox.ts';

/** Describes the peer's violation for the log. */
export type ProtocolViolation = string;

export interface StreamTableOptions {
  readonly clock: Clock;
  readonly outbox: Outbox;
  readonly isDialler: boolean;
  readonly local: PeerIdentity;
  findAcceptor(kind: LinkStreamKind): LinkAcceptor | undefined;
}

const maxStreamId = 0xffffffff;

export class StreamTable implements StreamCarrier {
  readonly #options: StreamTableOptions;
  readonly #outbox: Outbox;
  readonly #streams = new Map<number, LinkStreamEnd>();
  #lastId = 0;
  /** Set once the link is up. */
  #peer: PeerIdentity | undefined;
  #credit: number = limits.linkStreamCreditBytes;

  constructor(options: StreamTableOptions) {
    this.#options = options;
    this.#outbox = options.outbox;
  }

  /**
   * Counts streams that are still closing. An open frame overtakes queued close frames, so the peer
   * could otherwise see too many streams and drop the link.
   */
  get canOpenStream(): boolean {
    const open = this.#streams.size + this.#outbox.closingStreams;
    return open < limits.maxLinkStreams && this.#lastId < maxStreamId;
  }

  /** Opens a stream from the side that dialled. */
  open(kind: LinkStreamKind, handlers: LinkStreamHandlers): LinkStream {
    this.#lastId += 1;
    const stream = new LinkStreamEnd(this.#lastId, kind, this, this.#credit);
    stream.setHandlers(handlers);
    this.#streams.set(stream.id, stream);
    this.#outbox.sendLinkFrame(encodeOpen(stream.id, kind));
    const peer = this.#peer;
    // Notify before the next flush. Callers assume that nothing was sent until `onOpen` has run.
    if (peer !== undefined) queueMicrotask(() => stream.notifyOpen(peer));
    return stream;
  }

  /** Starts the streams that were opened before the handshake completed. */
  start(peer: PeerIdentity, credit: number): void {
    this.#peer = peer;
    this.#credit = credit;
    for (const stream of [...this.#streams.values()]) {
      stream.setInitialCredit(credit);
      stream.notifyOpen(peer);
      this.#outbox.wake(stream);
    }
  }

  /** Aborts all streams because the link is down. */
  end(reason: LinkCloseReason): void {
    for (const stream of this.#streams.values()) {
      stream.abort();
      this.#notifyClosedSoon(stream, reason);
    }
    this.#streams.clear();
  }

  /** Handles any frame other than a heartbeat or goodbye. */
  receive(
    type: number,
    streamId: number,
    header: Buffer,
    payload: Buffer,
  ): ProtocolViolation | undefined {
    switch (type) {
      case frameType.data:
        return this.#receiveData(streamId, header, payload);
      case frameType.credit:
        return this.#receiveCredit(header);
      case frameType.open:
        return this.#receiveOpen(streamId, header);
      case frameType.close:
        return this.#receiveClose(streamId, header);
      default:
        return `unexpected frame type ${type}`;
    }
  }

  frameQueued(stream: LinkStreamEnd, bytes: number): void {
    this.#outbox.frameQueued(stream, bytes);
  }

  creditDue(stream: LinkStreamEnd): void {
    this.#outbox.creditDue(stream);
  }

  closedLocally(stream: LinkStreamEnd, reason: LinkCloseReason): void {
    this.#streams.delete(stream.id);
    this.#outbox.dropCredit(stream);
    this.#notifyClosedSoon(stream, reason);
  }

  #receiveData(streamId: number, header: Buffer, payload: Buffer): ProtocolViolation | undefined {
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return this.#checkWasOpened(streamId);
    try {
      return stream.receive(header, payload)
        ? undefined
        : 'stream exceeded its flow-control credit';
    } catch (caught) {
      // A message that the handler cannot decode is a protocol violation.
      if (caught instanceof HighwaterError) return `invalid message: ${caught.message}`;
      throw caught;
    }
  }

  #receiveCredit(header: Buffer): ProtocolViolation | undefined {
    const grants = readCredit(header);
    if (grants === undefined) return 'malformed credit frame';
    for (const grant of grants) {
      const stream = this.#streams.get(grant.streamId);
      if (stream === undefined) {
        const violation = this.#checkWasOpened(grant.streamId);
        if (violation !== undefined) return violation;
        continue;
      }
      if (!stream.receiveCredit(grant.bytes)) return 'flow-control credit overflow';
      this.#outbox.wake(stream);
      stream.maybeDrain();
    }
    return undefined;
  }

  #receiveOpen(streamId: number, header: Buffer): ProtocolViolation | undefined {
    const kind = readOpen(header);
    if (this.#options.isDialler) return 'only the dialling side may open streams';
    if (kind === undefined) return 'unknown stream kind';
    if (streamId !== this.#lastId + 1)
      return `expected stream ID ${this.#lastId + 1}, got ${streamId}`;
    if (this.#streams.size >= limits.maxLinkStreams) return 'too many streams';
    this.#lastId = streamId;
    const peer = this.#peer;
    if (peer === undefined) return 'stream opened before the handshake';
    const stream = new LinkStreamEnd(streamId, kind, this, this.#credit);
    this.#streams.set(streamId, stream);
    const acceptor = this.#options.findAcceptor(kind);
    if (acceptor === undefined) stream.closeWith('refused', 'local');
    else if (!this.#isAllowed(kind, peer)) stream.closeWith('mismatch', 'local');
    else stream.setHandlers(acceptor(stream, peer));
    return undefined;
  }

  /** A node without a cluster may open only control streams, which it needs in order to join. */
  #isAllowed(kind: LinkStreamKind, peer: PeerIdentity): boolean {
    if (kind === 'control') return true;
    return peer.clusterId === this.#options.local.clusterId && peer.clusterId !== noCluster;
  }

  #receiveClose(streamId: number, header: Buffer): ProtocolViolation | undefined {
    const reason = readClose(header);
    if (reason === undefined) return 'malformed close frame';
    const stream = this.#streams.get(streamId);
    if (stream === undefined) return this.#checkWasOpened(streamId);
    this.#streams.delete(streamId);
    this.#outbox.remove(stream);
    stream.abort();
    this.#notifyClosedSoon(stream, reason);
    return undefined;
  }

  #checkWasOpened(streamId: number): ProtocolViolation | undefined {
    return streamId >= 1 && streamId <= this.#lastId ? undefined : `unknown stream ${streamId}`;
  }

  /** Deferred, because the stream's owner may be in the middle of a call on it. */
  #notifyClosedSoon(stream: LinkStreamEnd, reason: LinkCloseReason): void {
    this.#options.clock.soon(() => stream.notifyClosed(reason));
  }
}
