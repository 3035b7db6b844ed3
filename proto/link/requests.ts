/**
 * Request-response calls and one-way notices over one stream of a peer link. Either end may call.
 * Calls and notices arrive in order; responses arrive as they complete.
 *
 * - Every call settles: with a response, a remote error, DEADLINE_EXCEEDED or CONNECTION_LOST.
 * - Each side limits its concurrent calls and rejects further ones with OVERLOADED.
 * - A transport failure has the outcome `not-written` only if the call can never reach the peer.
 */
import { HighwaterError } from '../model/errors.ts';
import { InvariantViolation, invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type {
  LinkCloseReason,
  LinkEndpoint,
  LinkStream,
  LinkStreamHandlers,
  LinkStreamKind,
  PeerAddress,
  PeerIdentity,
} from '../runtime/link.ts';
import type { Logger } from '../runtime/logger.ts';
import {
  checkSendable,
  decodeEnvelope,
  decodeError,
  type Envelope,
  encodeEnvelope,
  encodeError,
  envelopeKind,
} from './request-envelope.ts';

/** A received message. Its buffers are not reused, so they may be retained. */
export interface LinkMessage {
  readonly header: Buffer;
  readonly payload: Buffer;
}

/** A message to send; the parts of the payload are not copied. */
export interface OutgoingLinkMessage {
  readonly header: Uint8Array;
  readonly payload?: readonly Uint8Array[];
}

export interface LinkCall extends LinkMessage {
  readonly peer: PeerIdentity;
  /** How long the caller waits. */
  readonly timeoutMs: number;
}

/** Handles a call. A thrown HighwaterError reaches the caller; other errors become INTERNAL. */
export type LinkCallHandler = (call: LinkCall) => Promise<OutgoingLinkMessage>;
/** Handles a notice. The payload's flow-control credit is released when the handler returns. */
export type LinkNoticeHandler = (notice: LinkMessage, peer: PeerIdentity) => void;

/** The handlers of one end of the stream, by method number (0 to 65535). */
export interface LinkService {
  readonly calls?: ReadonlyMap<number, LinkCallHandler>;
  readonly notices?: ReadonlyMap<number, LinkNoticeHandler>;
  /** The link is up. Only on the side that opened the stream. */
  onOpen?(peer: PeerIdentity): void;
  onClose?(reason: LinkCloseReason): void;
}

/** A method's number on the wire, and its name in error messages. */
interface MethodId {
  readonly number: number;
  readonly name: string;
}

export interface LinkRequests {
  /** The other end in error messages, such as `broker 2`. */
  readonly peerName: string;
  /**
   * Calls without a response. Includes timed-out calls, which still count against the peer's limit.
   */
  readonly inFlightCount: number;
  call(method: MethodId, message: OutgoingLinkMessage, timeoutMs: number): Promise<LinkMessage>;
  /** Queues a notice. Returns false to ask the caller to pause large sends. */
  notify(method: number, message: OutgoingLinkMessage): boolean;
  /** Closes the stream and fails pending calls with CONNECTION_LOST. */
  close(): void;
}

export interface LinkRequestsOptions {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The role that serves a kind of stream, where only one does. */
const servingRoles: Partial<Record<LinkStreamKind, string>> = {
  control: 'controller',
  forward: 'broker',
};

/** Opens a stream for requests to a peer. */
export function openRequests(
  endpoint: LinkEndpoint,
  target: { readonly to: PeerAddress; readonly kind: LinkStreamKind },
  service: LinkService,
  options: LinkRequestsOptions,
): LinkRequests {
  const role = servingRoles[target.kind] ?? 'node';
  const requests = new Requests(`${role} ${target.to.nodeId}`, options);
  requests.attach(endpoint.open(target.to, target.kind, requests), undefined, () => service);
  return requests;
}

/** Calls `serve` for each inbound stream of a kind. It may keep `requests` to call the peer. */
export function acceptRequests(
  endpoint: LinkEndpoint,
  kind: LinkStreamKind,
  serve: (requests: LinkRequests, peer: PeerIdentity) => LinkService,
  options: LinkRequestsOptions,
): void {
  endpoint.accept(kind, (stream, peer) => {
    const requests = new Requests(`node ${peer.nodeId}`, options);
    requests.attach(stream, peer, () => serve(requests, peer));
    return requests;
  });
}

interface PendingCall {
  readonly method: MethodId;
  readonly timer: Timer;
  resolve(response: LinkMessage): void;
  reject(error: HighwaterError): void;
}

const maxUint32 = 0xffffffff;

class Requests implements LinkRequests, LinkStreamHandlers {
  readonly peerName: string;
  readonly #options: LinkRequestsOptions;
  readonly #pending = new Map<number, PendingCall>();
  #lastCallId = 0;
  /** Number of inbound calls being handled. */
  #activeHandlers = 0;
  #isBlocked = false;
  /** After a local close, queued calls are still sent, even if the link comes up only later. */
  #isClosedLocally = false;
  #closeReason: LinkCloseReason | undefined;
  #inFlightCount = 0;
  #stream: LinkStream | undefined;
  #service: LinkService = {};
  /** Set once the link is up. */
  #peer: PeerIdentity | undefined;

  constructor(peerName: string, options: LinkRequestsOptions) {
    this.peerName = peerName;
    this.#options = options;
  }

  get inFlightCount(): number {
    return this.#inFlightCount;
  }

  /** Creates the service last, because it may start sending immediately. */
  attach(
    stream: LinkStream,
    peer: PeerIdentity | undefined,
    createService: () => LinkService,
  ): void {
    this.#stream = stream;
    this.#peer = peer;
    this.#service = createService();
  }

  call(method: MethodId, message: OutgoingLinkMessage, timeoutMs: number): Promise<LinkMessage> {
    if (this.#closeReason !== undefined)
      return Promise.reject(this.#connectionLost(method, this.#closeReason, false));
    const sendError = checkSendable(message, this.#isBlocked, 'not-written');
    if (sendError !== undefined) return Promise.reject(sendError);
    if (this.#pending.size >= limits.maxLinkRequests) {
      const text = `cannot send ${method.name}: ${limits.maxLinkRequests} calls to ${this.peerName} are pending; retry later`;
      return Promise.reject(new HighwaterError('OVERLOADED', text));
    }
    this.#lastCallId = this.#lastCallId === maxUint32 ? 1 : this.#lastCallId + 1;
    const callId = this.#lastCallId;
    const ms = Math.max(0, Math.min(Math.ceil(timeoutMs), maxUint32));
    return new Promise((resolve, reject) => {
      const timer = this.#options.clock.after(ms, () => {
        this.#pending.delete(callId);
        reject(noResponse(this.peerName, method.name, ms));
      });
      this.#pending.set(callId, { method, timer, resolve, reject });
      this.#inFlightCount += 1;
      this.#send(
        { kind: envelopeKind.call, method: method.number, callId, timeoutMs: ms },
        message,
      );
    });
  }

  notify(method: number, message: OutgoingLinkMessage): boolean {
    return this.#send({ kind: envelopeKind.notice, method, callId: 0, timeoutMs: 0 }, message);
  }

  close(): void {
    this.#isClosedLocally = true;
    this.#stream?.close();
  }

  onOpen(peer: PeerIdentity): void {
    this.#peer = peer;
    this.#service.onOpen?.(peer);
  }

  onDrain(): void {
    this.#isBlocked = false;
  }

  onClose(reason: LinkCloseReason): void {
    this.#closeReason = reason;
    const pending = [...this.#pending.values()];
    this.#pending.clear();
    for (const call of pending) {
      call.timer.cancel();
      call.reject(
        this.#connectionLost(
          call.method,
          reason,
          this.#peer !== undefined || this.#isClosedLocally,
        ),
      );
    }
    this.#service.onClose?.(reason);
  }

  onFrame(header: Buffer, payload: Buffer): void {
    const envelope = decodeEnvelope(header);
    const message: LinkMessage = { header: envelope.message, payload };
    if (envelope.kind === envelopeKind.call) this.#handleCall(envelope, message);
    else if (envelope.kind === envelopeKind.notice) this.#handleNotice(envelope.method, message);
    else this.#handleResponse(envelope, message);
  }

  #handleNotice(method: number, message: LinkMessage): void {
    // Ignore unknown notices, which a newer peer may send.
    this.#service.notices?.get(method)?.(message, this.#knownPeer());
    this.#stream?.consumed(message.payload.length);
  }

  #handleResponse(envelope: Envelope, message: LinkMessage): void {
    // Decode first. A decoding error ends the link, which rejects only calls that are still
    // pending.
    const error = envelope.kind === envelopeKind.error ? decodeError(message.header) : undefined;
    const call = this.#pending.get(envelope.callId);
    this.#pending.delete(envelope.callId);
    this.#inFlightCount -= 1;
    this.#stream?.consumed(message.payload.length);
    if (call === undefined) return; // The call has timed out.
    call.timer.cancel();
    if (error === undefined) call.resolve(message);
    else call.reject(error);
  }

  #handleCall(envelope: Envelope, message: LinkMessage): void {
    const { callId, method, timeoutMs } = envelope;
    const handler = this.#service.calls?.get(method);
    if (handler === undefined || this.#activeHandlers >= limits.maxLinkRequests) {
      this.#stream?.consumed(message.payload.length);
      const error =
        handler === undefined
          ? new HighwaterError('UNSUPPORTED_VERSION', `the peer does not support method ${method}`)
          : new HighwaterError('OVERLOADED', 'the peer is handling too many concurrent requests');
      this.#sendError(callId, error);
      return;
    }
    this.#activeHandlers += 1;
    const finish = (send: () => void): void => {
      this.#activeHandlers -= 1;
      this.#stream?.consumed(message.payload.length);
      send();
    };
    const reply: Envelope = { kind: envelopeKind.reply, method: 0, callId, timeoutMs: 0 };
    const call: LinkCall = { peer: this.#knownPeer(), timeoutMs, ...message };
    // The promise turns a synchronous throw into an error response too.
    new Promise<OutgoingLinkMessage>((resolve) => resolve(handler(call))).then(
      (response) =>
        finish(() => {
          const sendError = checkSendable(response, this.#isBlocked, 'maybe-written');
          if (sendError === undefined) this.#send(reply, response);
          else this.#sendError(callId, sendError);
        }),
      (caught: unknown) =>
        finish(() => this.#sendError(callId, this.#toRemoteError(caught, method))),
    );
  }

  #send(envelope: Envelope, message: OutgoingLinkMessage): boolean {
    const header = encodeEnvelope(envelope, message.header);
    const hasCapacity = this.#stream?.send(header, message.payload) ?? false;
    this.#isBlocked = !hasCapacity;
    return hasCapacity;
  }

  #sendError(callId: number, error: HighwaterError): void {
    const envelope = { kind: envelopeKind.error, method: 0, callId, timeoutMs: 0 };
    this.#send(envelope, { header: encodeError(error) });
  }

  /** Hides unexpected errors from the caller and logs their details locally. */
  #toRemoteError(caught: unknown, method: number): HighwaterError {
    if (caught instanceof HighwaterError) return caught;
    if (caught instanceof InvariantViolation) {
      this.#options.clock.soon(() => {
        throw caught;
      });
    }
    const fields = { method, error: String(caught) };
    this.#options.logger.error(
      'link-call-failed',
      'Unexpected error while handling a peer request.',
      fields,
    );
    return new HighwaterError(
      'INTERNAL',
      'internal error on the remote node; see its log for details',
    );
  }

  #knownPeer(): PeerIdentity {
    invariant(this.#peer !== undefined, 'received a frame before the handshake completed');
    return this.#peer;
  }

  #connectionLost(method: MethodId, reason: LinkCloseReason, mayArrive: boolean): HighwaterError {
    const message = `the link to ${this.peerName} closed before it responded to ${method.name} (reason: ${reason})`;
    const outcome = mayArrive ? 'maybe-written' : 'not-written';
    return new HighwaterError('CONNECTION_LOST', message, { details: { reason }, outcome });
  }
}

/** The error for a call that timed out. */
export function noResponse(
  peerName: string,
  methodName: string,
  timeoutMs: number,
): HighwaterError {
  const message = `${peerName} did not respond to ${methodName} within ${Math.round(timeoutMs)} ms`;
  return new HighwaterError('DEADLINE_EXCEEDED', message);
}
