/**
 * One end of a stream on a peer link: its send queue and credit-based flow control.
 *
 * - A payload is sent only while credit is positive, so a receiver buffers at most its window plus
 *   one frame.
 * - Frames are sent in the order of the `send` calls.
 * - `onClose` is called once, and no handler is called after it.
 */
import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import { Queue } from '../model/primitives/queue.ts';
import type {
  LinkCloseReason,
  LinkStream,
  LinkStreamHandlers,
  LinkStreamKind,
  PeerIdentity,
} from '../runtime/link.ts';
import { encodeClose, encodeFrameHead, frameType, type StreamCloseCode } from './frame.ts';

export interface OutgoingFrame {
  readonly head: Buffer;
  readonly payload: readonly Uint8Array[];
  readonly payloadBytes: number;
  /** Called once the frame has been written to the socket. */
  readonly sent?: (() => void) | undefined;
}

/** Callbacks from a stream to the link that carries it. */
export interface StreamCarrier {
  frameQueued(stream: LinkStreamEnd, bytes: number): void;
  /** The stream has credit to return to the peer. */
  creditDue(stream: LinkStreamEnd): void;
  /** The close frame is queued, but the stream's `onClose` has not been called yet. */
  closedLocally(stream: LinkStreamEnd, reason: LinkCloseReason): void;
}

const noParts: readonly Uint8Array[] = [];
/** Returning credit a quarter window at a time needs few frames and does not stall the sender. */
const creditBatchBytes = limits.linkStreamCreditBytes / 4;

export class LinkStreamEnd implements LinkStream {
  readonly id: number;
  readonly kind: LinkStreamKind;
  readonly #carrier: StreamCarrier;
  #handlers: LinkStreamHandlers | undefined;
  readonly #queue = new Queue<OutgoingFrame>();
  #queuedBytes = 0;
  #queuedPayloadBytes = 0;
  /** Payload bytes that this side may still send. Can go negative by at most one frame. */
  #credit: number;
  /** `send` returned false and `onDrain` has not been called since. */
  #isBlocked = false;
  /** Payload bytes delivered to the handlers and not yet reported as consumed. */
  #unconsumed = 0;
  /** Consumed payload bytes not yet returned to the peer as credit. */
  #owed = 0;
  #isClosed = false;

  constructor(id: number, kind: LinkStreamKind, carrier: StreamCarrier, credit: number) {
    this.id = id;
    this.kind = kind;
    this.#carrier = carrier;
    this.#credit = credit;
  }

  /** Separate from the constructor, because an acceptor needs the stream to create its handlers. */
  setHandlers(handlers: LinkStreamHandlers): void {
    this.#handlers = handlers;
  }

  send(header: Uint8Array, payload: readonly Uint8Array[] = noParts, sent?: () => void): boolean {
    if (this.#isClosed) return false;
    let payloadBytes = 0;
    for (const part of payload) payloadBytes += part.length;
    invariant(
      payloadBytes <= limits.maxLinkFrameBytes,
      'payload exceeds the link frame size limit',
    );
    invariant(
      header.length <= limits.maxLinkHeaderBytes,
      'header exceeds the link header size limit',
    );
    const head = encodeFrameHead(frameType.data, this.id, header, payloadBytes);
    this.#push({ head, payload, payloadBytes, sent });
    this.#isBlocked = !this.#hasCapacity();
    return !this.#isBlocked;
  }

  consumed(bytes: number): void {
    if (this.#isClosed || bytes === 0) return;
    invariant(
      bytes > 0 && bytes <= this.#unconsumed,
      'consumed() must not exceed the unconsumed bytes received',
    );
    this.#unconsumed -= bytes;
    this.#owed += bytes;
    if (this.#owed >= creditBatchBytes) this.#carrier.creditDue(this);
  }

  /** Sends the queued frames up to the first that lacks credit, and drops the rest. */
  close(): void {
    this.closeWith('closed', 'local');
  }

  /** Closes the stream, reporting `code` to the peer and `reason` to the local handlers. */
  closeWith(code: StreamCloseCode, reason: LinkCloseReason): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#push({ head: encodeClose(this.id, code), payload: noParts, payloadBytes: 0 });
    this.#carrier.closedLocally(this, reason);
  }

  /** Closes the stream and discards all queued frames. */
  abort(): void {
    this.#isClosed = true;
    this.#queue.clear();
    this.#queuedBytes = 0;
    this.#queuedPayloadBytes = 0;
  }

  notifyClosed(reason: LinkCloseReason): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    handlers?.onClose(reason);
  }

  /** Applies the window from the peer's hello. No frame is sent before this. */
  setInitialCredit(credit: number): void {
    this.#credit = credit;
  }

  notifyOpen(peer: PeerIdentity): void {
    if (!this.#isClosed) this.#handlers?.onOpen?.(peer);
  }

  /** Delivers a frame. Returns false if the peer exceeded its credit. */
  receive(header: Buffer, payload: Buffer): boolean {
    const held = this.#unconsumed + this.#owed;
    if (payload.length > 0 && held >= limits.linkStreamCreditBytes) return false;
    this.#unconsumed += payload.length;
    this.#handlers?.onFrame(header, payload);
    return true;
  }

  /** Adds send credit. Returns false if the total is larger than any valid window. */
  receiveCredit(bytes: number): boolean {
    this.#credit += bytes;
    return this.#credit <= 0xffffffff;
  }

  /** Returns and clears the credit owed to the peer. The caller must send it. */
  takeOwed(): number {
    const owed = this.#owed;
    this.#owed = 0;
    return owed;
  }

  /** Includes frame prefixes and headers. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Whether `takeFrame` would return a frame. */
  get isReady(): boolean {
    const next = this.#queue.at(0);
    return next !== undefined && (this.#canSend(next) || this.#isClosed);
  }

  /** Dequeues the next frame, if credit allows. */
  takeFrame(): OutgoingFrame | undefined {
    const frame = this.#queue.at(0);
    if (frame === undefined) return undefined;
    if (this.#canSend(frame)) {
      this.#shift(frame);
      this.#credit -= frame.payloadBytes;
      return frame;
    }
    if (!this.#isClosed) return undefined;
    // Closed while out of credit. Send only the close frame, since later data would follow a gap.
    const close = this.#queue.at(this.#queue.length - 1);
    this.abort();
    return close;
  }

  /** Calls `onDrain` if a blocked stream has capacity again. Never called from `send`. */
  maybeDrain(): void {
    if (!this.#isBlocked || this.#isClosed || !this.#hasCapacity()) return;
    this.#isBlocked = false;
    this.#handlers?.onDrain?.();
  }

  #canSend(frame: OutgoingFrame): boolean {
    return frame.payloadBytes === 0 || this.#credit > 0;
  }

  #hasCapacity(): boolean {
    return (
      this.#queuedPayloadBytes < this.#credit && this.#queuedBytes < limits.linkStreamCreditBytes
    );
  }

  #push(frame: OutgoingFrame): void {
    const bytes = frame.head.length + frame.payloadBytes;
    this.#queue.push(frame);
    this.#queuedBytes += bytes;
    this.#queuedPayloadBytes += frame.payloadBytes;
    this.#carrier.frameQueued(this, bytes);
  }

  #shift(frame: OutgoingFrame): void {
    this.#queuedBytes -= frame.head.length + frame.payloadBytes;
    this.#queuedPayloadBytes -= frame.payloadBytes;
    this.#queue.shift();
  }
}
