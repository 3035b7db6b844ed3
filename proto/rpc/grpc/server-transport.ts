/**
 * Adapts a raw grpc-js server call to ServerTransport. It reads one message at a time for exact
 * backpressure, and charges buffered requests and responses to the server's memory budgets.
 */
import { Metadata, type ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { HighwaterError } from '../../model/errors.ts';
import { limits } from '../../model/limits/limits.ts';
import { totalLength } from '../../model/primitives/buffer-retention.ts';
import type { BudgetAccount, MemoryBudget } from '../../runtime/memory-budget.ts';
import { formatSubject } from '../../runtime/node/tls.ts';
import type { RpcBytes } from '../../runtime/rpc.ts';
import type { ClientLane, OpenLane } from '../../runtime/scheduler.ts';
import { errorToStatus, type RpcStatus } from '../status.ts';
import type {
  AcceptCall,
  IncomingCall,
  ServerTransport,
  ServerTransportListener,
} from '../transport.ts';
import type { AdmittedCall, CallAdmission } from './admission.ts';
import { metadataToHeaders, statusToTrailers, toGrpcStatusCode } from './metadata.ts';
import type { ReceiveWindow } from './receive-window.ts';
import type { Decompress } from './shims/decompression.ts';
import {
  type DirectStream,
  frameHeaderBytes,
  isDirectStream,
  writeDirectly,
} from './shims/direct-write.ts';
import { resetSoon } from './shims/http2-teardown.ts';
import { RequestFrames } from './shims/request-frames.ts';
import { ropeSupport, toGrpcMessage } from './shims/rope.ts';
import type { ServerHttp2Stream } from './shims/server-internals.ts';

const noErrorCode = 0;
/** The HTTP/2 error code that gRPC clients report as RESOURCE_EXHAUSTED. */
const enhanceYourCalm = 11;
/** Bytes that any paused stream may hold: its initial window, plus Node's read-ahead. */
const initialBacklogBytes = limits.rpcWindowBytes + 128 * 1024;
/** A few small responses are not worth the accounting. */
const unchargedUnsentBytes = 2_048;

/** State captured from an HTTP/2 stream before grpc-js turns it into a call. */
export interface ArrivingStream {
  readonly http2Stream: ServerHttp2Stream;
  readonly window: ReceiveWindow | undefined;
  /** Undefined if the call does not use compression. */
  readonly decompress: Decompress | undefined;
}

/** The fields of `ArrivingStream` are absent if the shims could not hook into grpc-js. */
interface ServerTransportOptions extends Partial<ArrivingStream> {
  readonly path: string;
  readonly listener: string | undefined;
  readonly admission: CallAdmission;
  readonly accept: AcceptCall;
  readonly openLane: OpenLane;
  /** Request bytes that have been received but not yet delivered to a handler. */
  readonly requestBudget: MemoryBudget;
  /** Unread request bytes within the initial windows of their streams. */
  readonly backlogBudget: MemoryBudget;
  /** Unread responses, except for the bytes that a stream's handler accounts for itself. */
  readonly responseBudget: MemoryBudget;
}

export class GrpcServerTransport implements ServerTransport {
  readonly lane: ClientLane;
  readonly #call: ServerInterceptingCallInterface;
  readonly #options: ServerTransportOptions;
  readonly #requestMemory: BudgetAccount;
  readonly #responseMemory: BudgetAccount;
  /** Bytes received but not yet read. They stay in memory until the stream is destroyed. */
  readonly #backlogMemory: BudgetAccount;
  /** The part of the backlog that a grown window allowed. It counts as buffered requests. */
  readonly #grownBacklogMemory: BudgetAccount;
  readonly #frames: RequestFrames | undefined;
  readonly #direct: DirectStream | undefined;
  #listener: ServerTransportListener | undefined;
  #admitted: AdmittedCall | undefined;
  /** The bytes that a health call without credentials has sent. */
  #unauthenticatedBytes = 0;
  /** Drops the delivery that is waiting in the scheduler. There is at most one. */
  #dropDelivery: (() => void) | undefined;
  /** Set by `open`, which only streams call. */
  #isStream = false;
  #hasSentHeaders = false;
  #isHalfClosed = false;
  #isClosed = false;

  constructor(call: ServerInterceptingCallInterface, options: ServerTransportOptions) {
    this.#call = call;
    this.#options = options;
    this.lane = options.openLane(options.http2Stream?.session ?? this, () => this.#admitted?.payer);
    this.#direct = isDirectStream(options.http2Stream) ? options.http2Stream : undefined;
    const remote = (): string => call.getPeer();
    const slot = options.admission.slotOf(options.http2Stream);
    this.#requestMemory = options.requestBudget.open(remote, slot, () => this.#rejectOverloaded());
    this.#responseMemory = options.responseBudget.open(remote, slot, () => this.#abort());
    const discard = (): void => this.#discardBacklog();
    this.#backlogMemory = options.backlogBudget.open(remote, slot, discard);
    this.#grownBacklogMemory = options.requestBudget.open(remote, slot, discard);
    this.#frames =
      options.http2Stream &&
      new RequestFrames(options.http2Stream, {
        onRead: (bytes) => this.#onData(bytes),
        onArrival: () => this.#countBacklog(),
        onSmallChunks: (count) => options.admission.onSmallFrames(options.http2Stream, count),
      });
    options.http2Stream?.once('close', () => {
      this.#releaseRequests();
      this.#backlogMemory.close();
      this.#grownBacklogMemory.close();
      this.#responseMemory.close();
      this.#admitted?.account.close();
    });
  }

  /** Called by grpc-js once the call is set up. */
  start(): void {
    this.#call.start({
      onReceiveMetadata: (metadata) => this.#admit(this.#toIncomingCall(metadata)),
      onReceiveMessage: (message: Buffer) => this.#onMessage(message),
      onReceiveHalfClose: () => this.#onHalfClose(),
      onCancel: () => {
        // grpc-js may have sent a status itself, e.g. at the deadline. Free any partial request.
        if (!this.#isClosed && !this.#isHalfClosed) this.#reset(noErrorCode);
        this.#isClosed = true;
        this.#releaseRequests();
        this.#listener?.onClose();
      },
    });
    this.#countBacklog();
  }

  open(): void {
    this.#isStream = true;
    this.#hasSentHeaders = true;
    this.#call.sendMetadata(new Metadata());
  }

  /** Cannot change between this check and the write, which happen in the same tick. */
  get canCoalesce(): boolean {
    return ropeSupport.isVerified;
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    if (!this.#isClosed && !this.#isStream && this.#options.http2Stream !== undefined)
      this.#responseMemory.charge(batch.reduce((sum, parts) => sum + totalLength(parts), 0));
    // Check again, because the charge may have evicted this very call.
    if (this.#isClosed) return;
    if (this.#direct === undefined) {
      this.#hasSentHeaders = true;
      this.#call.sendMessage(toGrpcMessage(batch), done);
      return;
    }
    if (!this.#hasSentHeaders) this.#call.sendMetadata(new Metadata());
    this.#hasSentHeaders = true;
    writeDirectly(this.#direct, batch, done);
  }

  holdUnsent(bytes: number): void {
    if (this.#isClosed || this.#options.http2Stream === undefined) return;
    this.#responseMemory.set(bytes > unchargedUnsentBytes ? bytes : 0);
  }

  read(): void {
    if (!this.#isClosed) this.#call.startRead();
  }

  close(status: RpcStatus): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#call.sendStatus({
      code: toGrpcStatusCode(status.code),
      details: status.message,
      metadata: statusToTrailers(status),
    });
    if (!this.#isHalfClosed) this.#resetAfterStatus();
    // Unsent messages stay queued ahead of the status, and no handler accounts for them any more.
    const unsentBytes = this.#options.http2Stream?.writableLength ?? 0;
    if (this.#isStream) this.#responseMemory.set(Math.max(this.#responseMemory.used, unsentBytes));
  }

  #admit(call: IncomingCall): void {
    const { http2Stream, admission } = this.#options;
    const reject = (error: unknown): void => this.close(errorToStatus(error));
    let admitted: AdmittedCall | Promise<AdmittedCall>;
    try {
      admitted = admission.admit(call, http2Stream, () => this.#abort());
    } catch (error) {
      return reject(error);
    }
    // No message is read while credentials are verified, so flow control holds the client back.
    if (admitted instanceof Promise)
      void admitted.then((verified) => this.#accept(call, verified), reject);
    else this.#accept(call, admitted);
  }

  #accept(call: IncomingCall, admitted: AdmittedCall): void {
    if (this.#isClosed) return;
    const { http2Stream } = this.#options;
    this.#admitted = admitted;
    this.lane.charge();
    this.#listener = this.#options.accept(call, this);
    if (http2Stream?.destroyed === false) admitted.account.charge(1);
  }

  #onData(bytes: number): void {
    // Refused calls are read too. Counting their bytes would let an unauthenticated client grow its window.
    if (this.#admitted?.isAuthenticated) this.#options.window?.onData(bytes);
    this.#countBacklog();
    this.#requestMemory.charge(bytes);
    if (this.#admitted?.isAuthenticated !== false) return;
    this.#unauthenticatedBytes += bytes;
    if (this.#unauthenticatedBytes > limits.maxRpcUnauthenticatedBytes) this.#abort();
  }

  #countBacklog(): void {
    const { http2Stream, window } = this.#options;
    const unreadBytes = http2Stream?.readableLength ?? 0;
    const grownBytes = Math.max(0, unreadBytes - initialBacklogBytes);
    const grown = this.#grownBacklogMemory;
    this.#backlogMemory.set(unreadBytes - grownBytes + (this.#frames?.overheadBytes ?? 0));
    grown.set(grownBytes);
    // The window was granted once per connection, but several streams are each filling it.
    if (grownBytes > 0 && grown.connectionUsed > 2 * (window?.bytes ?? 0)) window?.reset();
  }

  /** A stream that was only reset would keep its backlog for as long as the client does not read. */
  #discardBacklog(): void {
    const stream = this.#options.http2Stream;
    this.#abort();
    if (stream !== undefined) resetSoon(stream, () => stream.destroy());
  }

  #onMessage(message: Buffer): void {
    const { decompress } = this.#options;
    if (this.#frames?.takeFlag() !== true || decompress === undefined)
      return this.#dispatch(message, message.length);
    const maxBytes =
      this.#admitted?.isAuthenticated !== false
        ? limits.maxRpcMessageBytes
        : limits.maxRpcUnauthenticatedBytes;
    decompress(message, maxBytes, () => !this.#isClosed).then(
      (decompressed) => this.#dispatch(decompressed, message.length),
      (caught: unknown) => this.close(errorToStatus(caught)),
    );
  }

  #dispatch(message: Buffer, wireBytes: number): void {
    if (this.#options.http2Stream === undefined) return this.#deliver(message);
    if (this.#isStream) return this.#queueStreamMessage(message, wireBytes);
    // A unary request is buffered until the client half-closes, which it may never do.
    this.#requestMemory.release(frameHeaderBytes + wireBytes);
    this.#requestMemory.charge(message.length);
    this.#deliver(message);
  }

  /** A queued message stays charged to the budget, including its growth from decompression. */
  #queueStreamMessage(message: Buffer, wireBytes: number): void {
    const grownBytes = Math.max(0, message.length - wireBytes);
    this.#requestMemory.charge(grownBytes);
    this.#scheduleDelivery(message.length, () => {
      this.#requestMemory.release(frameHeaderBytes + wireBytes + grownBytes);
      this.#deliver(message);
    });
  }

  #scheduleDelivery(bytes: number, deliver: () => void): void {
    // A delivery that runs at once may itself queue the next one.
    this.#dropDelivery = this.lane.start(bytes, deliver) ?? this.#dropDelivery;
  }

  /** Also drops the queued message, which would otherwise hold memory that nothing accounts for. */
  #releaseRequests(): void {
    this.#requestMemory.close();
    this.#dropDelivery?.();
  }

  #deliver(message: Buffer): void {
    if (!this.#isClosed) this.#listener?.onMessage(message);
  }

  /**
   * Resets the stream once the response is complete, as HTTP/2 allows. Otherwise, a client that
   * never half-closes could keep the stream and its partial request alive indefinitely.
   */
  #resetAfterStatus(): void {
    // Without earlier headers, the status is sent as a single header block and has no trailers.
    if (this.#hasSentHeaders)
      this.#options.http2Stream?.once('wantTrailers', () => this.#reset(noErrorCode));
    else this.#reset(noErrorCode);
  }

  #reset(code: number): void {
    const stream = this.#options.http2Stream;
    if (stream === undefined) return;
    resetSoon(stream, () => {
      if (!stream.destroyed && !stream.closed) stream.close(code);
    });
  }

  /**
   * A cancellation or a broken connection also looks like a half-close, followed by a reset. A
   * stream therefore waits one tick to see whether the reset comes. A unary call need not wait,
   * because its request is complete either way.
   */
  #onHalfClose(): void {
    const deliver = () => {
      if (this.#isClosed || this.#options.http2Stream?.aborted === true) return;
      this.#isHalfClosed = true;
      if (!this.#isStream) this.#requestMemory.close();
      this.#listener?.onHalfClose();
    };
    if (this.#isStream) setImmediate(deliver);
    else this.#scheduleDelivery(this.#requestMemory.used, deliver);
  }

  #rejectOverloaded(): void {
    const error = new HighwaterError(
      'OVERLOADED',
      'the server has reached its memory limit for buffered requests; retry later',
      // Earlier messages of a stream may have been applied.
      { outcome: this.#isStream ? 'maybe-written' : 'not-written' },
    );
    this.close(errorToStatus(error));
    this.#releaseRequests();
    this.#listener?.onClose();
  }

  /** Resets the stream. A status would be stuck behind responses that the client is not reading. */
  #abort(): void {
    this.#admitted?.account.close();
    this.#responseMemory.close();
    this.#isClosed = true;
    this.#reset(enhanceYourCalm);
  }

  #toIncomingCall(metadata: Metadata): IncomingCall {
    const deadline = this.#call.getDeadline();
    const deadlineMs = typeof deadline === 'number' ? deadline : deadline.getTime();
    return {
      path: this.#options.path,
      headers: metadataToHeaders(metadata),
      remote: this.#call.getPeer(),
      owner: this.#options.admission.slotOf(this.#options.http2Stream),
      listener: this.#options.listener,
      connectionClosed: this.#options.admission.connectionClosed(this.#options.http2Stream),
      certificateSubject: formatSubject(this.#call.getAuthContext().sslPeerCertificate),
      timeoutMs:
        deadlineMs === Number.POSITIVE_INFINITY ? undefined : Math.max(0, deadlineMs - Date.now()),
    };
  }
}
