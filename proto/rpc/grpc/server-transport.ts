/**
 * A call taken over from grpc-js below its Node streams, so that one message at a time is read and
 * back-pressure is exact.
 */
import { Metadata, type ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { totalLength } from '../../model/buffer-retention.ts';
import { HighwaterError } from '../../model/errors.ts';
import { limits } from '../../model/limits.ts';
import { formatSubject } from '../../runtime/node/tls.ts';
import type { RpcBytes } from '../../runtime/rpc.ts';
import type {
  AcceptCall,
  IncomingCall,
  ServerTransport,
  ServerTransportListener,
} from '../call/transport.ts';
import { errorToStatus, type RpcStatus } from '../status.ts';
import { type InTurn, WaitingWork } from './connection-turns.ts';
import { type DirectStream, isDirectStream, writeDirectly } from './direct-write.ts';
import type { HeldBytes, HeldShare } from './held-bytes.ts';
import type { Inflate } from './inflation.ts';
import { headBytes, MessageFlags } from './message-flags.ts';
import { grpcStatusOf, headersOf, trailersOf } from './metadata.ts';
import { resetSoon } from './reset-soon.ts';
import { ropeSupport } from './rope-support.ts';
import type { ServerHttp2Stream } from './server-internals.ts';
import type { StrangerPace } from './stranger-pace.ts';
import type { Admit } from './strangers.ts';
import { messageOf } from './write-batch.ts';

const noErrorCode = 0;
/** Of HTTP/2; to callers of gRPC it is RESOURCE_EXHAUSTED. */
const enhanceYourCalm = 11;

/** What is had of a call before the library sees it. */
export interface ArrivingStream {
  readonly http2Stream: ServerHttp2Stream;
  readonly inTurn: InTurn;
  /** Undefined where its messages are not compressed. */
  readonly inflate: Inflate | undefined;
}

/** What a call needs of its server; its stream is absent if the library does not let us have it. */
export interface ServerTransportOptions extends Partial<ArrivingStream> {
  readonly path: string;
  readonly admit: Admit;
  readonly pace: StrangerPace;
  readonly accept: AcceptCall;
  /** Messages that are not complete or not taken yet. */
  readonly received: HeldBytes;
  /** Answers that were given at once and are not read yet; streams have their own bound until they end. */
  readonly answers: HeldBytes;
}

/**
 * The server's end of one call, taken from grpc-js below its Node streams: one message is read at a
 * time, and messages of one turn leave as one write.
 */
export class GrpcServerTransport implements ServerTransport {
  readonly #call: ServerInterceptingCallInterface;
  readonly #options: ServerTransportOptions;
  readonly #received: HeldShare;
  readonly #answer: HeldShare;
  readonly #flags = new MessageFlags();
  readonly #direct: DirectStream | undefined;
  #listener: ServerTransportListener | undefined;
  /** Of a stranger: its place, and what it has sent. */
  #stranger: { readonly place: HeldShare; bytes: number } | undefined;
  /** Its latest message or end; one waits at a time. */
  #waiting: WaitingWork | undefined;
  /** Set by `open`, which only streams call. */
  #isStream = false;
  #hasSentHeaders = false;
  #isHalfClosed = false;
  #isClosed = false;

  constructor(call: ServerInterceptingCallInterface, options: ServerTransportOptions) {
    this.#call = call;
    this.#options = options;
    this.#direct = isDirectStream(options.http2Stream) ? options.http2Stream : undefined;
    this.#received = options.received.share({
      remote: () => call.getPeer(),
      end: () => this.#exceed(),
    });
    this.#answer = options.answers.share({
      remote: () => call.getPeer(),
      end: () => this.#cut(),
    });
    // Attached after grpc-js has paused the stream, so it does not set the stream flowing.
    options.http2Stream?.on('data', (chunk) => this.#count(chunk));
    options.http2Stream?.once('close', () => {
      this.#releaseReceived();
      this.#answer.release();
      this.#stranger?.place.release();
    });
  }

  /** Takes the call over; the handler that grpc-js knows for the path is never run. */
  start(): void {
    this.#call.start({
      onReceiveMetadata: (metadata) => this.#begin(this.#incoming(metadata)),
      onReceiveMessage: (message: Buffer) => this.#take(message),
      onReceiveHalfClose: () => this.#halfClosed(),
      onCancel: () => {
        // The library has given a status by itself, as it does at the caller's deadline.
        if (!this.#isClosed && !this.#isHalfClosed) this.#reset(noErrorCode);
        this.#isClosed = true;
        this.#releaseReceived();
        this.#listener?.onClose();
      },
    });
  }

  open(): void {
    this.#isStream = true;
    this.#hasSentHeaders = true;
    this.#call.sendMetadata(new Metadata());
  }

  /** Read at each batch, and a batch is written in the same turn. */
  get canCoalesce(): boolean {
    return ropeSupport.isProven;
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    if (!this.#isClosed && !this.#isStream && this.#options.http2Stream !== undefined)
      this.#answer.hold(batch.reduce((sum, parts) => sum + totalLength(parts), 0));
    // Also where that was too much, and this call is the one that is cut.
    if (this.#isClosed) return;
    if (this.#direct === undefined) {
      this.#hasSentHeaders = true;
      this.#call.sendMessage(messageOf(batch), done);
      return;
    }
    if (!this.#hasSentHeaders) this.#call.sendMetadata(new Metadata());
    this.#hasSentHeaders = true;
    writeDirectly(this.#direct, batch, done);
  }

  read(): void {
    if (!this.#isClosed) this.#call.startRead();
  }

  close(status: RpcStatus): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#call.sendStatus({
      code: grpcStatusOf(status.code),
      details: status.message,
      metadata: trailersOf(status),
    });
    if (!this.#isHalfClosed) this.#resetAfterStatus();
    // What it has not sent stays ahead of the status, and its handler counts that no more.
    if (this.#isStream) this.#answer.hold(this.#options.http2Stream?.writableLength ?? 0);
  }

  schedule(work: () => void): void {
    if (this.#options.inTurn === undefined) work();
    else this.#options.inTurn(work);
  }

  #begin(call: IncomingCall): void {
    const { http2Stream, pace } = this.#options;
    try {
      const place = this.#options.admit(call, {
        remote: () => call.remote,
        end: () => this.#cut(),
      });
      if (place !== undefined) this.#stranger = { place, bytes: 0 };
      else if (http2Stream !== undefined) pace.vouchFor(http2Stream);
    } catch (refusal) {
      return this.close(errorToStatus(refusal));
    }
    this.#listener = this.#options.accept(call, this);
    if (http2Stream !== undefined) this.#stranger?.place.hold(1);
  }

  #count(chunk: Buffer): void {
    if (this.#options.inflate !== undefined) this.#flags.received(chunk);
    this.#received.hold(chunk.length);
    if (this.#stranger === undefined) return;
    this.#stranger.bytes += chunk.length;
    if (this.#stranger.bytes > limits.maxRpcUnauthenticatedBytes) this.#cut();
  }

  #take(message: Buffer): void {
    const { inflate } = this.#options;
    if (inflate === undefined || !this.#flags.take()) return this.#hand(message, message.length);
    const bytesMax =
      this.#stranger === undefined ? limits.maxRpcMessageBytes : limits.maxRpcUnauthenticatedBytes;
    inflate(message, bytesMax, () => !this.#isClosed).then(
      (inflated) => this.#hand(inflated, message.length),
      (caught: unknown) => this.close(errorToStatus(caught)),
    );
  }

  #hand(message: Buffer, wireBytes: number): void {
    if (this.#options.http2Stream === undefined) return this.#deliver(message);
    if (this.#isStream) return this.#handInTurn(message, wireBytes);
    // A unary call keeps its request until the caller ends its side, which the caller need not do.
    this.#received.letGo(headBytes + wireBytes);
    this.#received.hold(message.length);
    this.#deliver(message);
  }

  /** While it waits for its turn it counts as unfinished, with what it has inflated to. */
  #handInTurn(message: Buffer, wireBytes: number): void {
    const grownBytes = Math.max(0, message.length - wireBytes);
    this.#received.hold(grownBytes);
    this.#deliverInTurn(() => {
      this.#received.letGo(headBytes + wireBytes + grownBytes);
      this.#deliver(message);
    });
  }

  #deliverInTurn(deliver: () => void): void {
    this.#waiting = new WaitingWork(deliver);
    this.schedule(this.#waiting.run);
  }

  /** What is not counted any more must not stay in line. */
  #releaseReceived(): void {
    this.#received.release();
    this.#waiting?.drop();
  }

  #deliver(message: Buffer): void {
    if (!this.#isClosed) this.#listener?.onMessage(message);
  }

  /**
   * A caller that has its status may still send: its stream, and what was received in part, would stay
   * for as long as it likes. HTTP/2 lets a server reset the stream once its answer is complete.
   */
  #resetAfterStatus(): void {
    // A status without anything before it leaves as one header block: there are no trailers to wait for.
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
   * A caller that cancels ends its side and resets the stream in one write, and a connection that
   * breaks ends it too: only an end that no reset follows at once is the end of the messages. A unary
   * call need not wait, since its request is complete either way.
   */
  #halfClosed(): void {
    const deliver = () => {
      if (this.#isClosed || this.#options.http2Stream?.aborted === true) return;
      this.#isHalfClosed = true;
      if (!this.#isStream) this.#received.release();
      this.#listener?.onHalfClose();
    };
    if (this.#isStream) setImmediate(deliver);
    else this.#deliverInTurn(deliver);
  }

  #exceed(): void {
    const error = new HighwaterError(
      'OVERLOADED',
      'the server holds too many unfinished messages',
      // Earlier messages of a stream may be under way.
      { outcome: this.#isStream ? 'maybe-written' : 'not-written' },
    );
    this.close(errorToStatus(error));
    this.#releaseReceived();
    this.#listener?.onClose();
  }

  /** A status would wait behind what nobody reads: only a reset is sure to reach the caller. */
  #cut(): void {
    this.#stranger?.place.release();
    this.#answer.release();
    this.#isClosed = true;
    this.#reset(enhanceYourCalm);
  }

  #incoming(metadata: Metadata): IncomingCall {
    const deadline = this.#call.getDeadline();
    const at = typeof deadline === 'number' ? deadline : deadline.getTime();
    return {
      path: this.#options.path,
      headers: headersOf(metadata),
      remote: this.#call.getPeer(),
      certificateSubject: formatSubject(this.#call.getAuthContext().sslPeerCertificate),
      deadlineMs: at === Number.POSITIVE_INFINITY ? undefined : Math.max(0, at - Date.now()),
    };
  }
}
