/**
 * One Kafka connection: a state machine that decides when each request starts, and when the
 * connection closes. `RequestReader` supplies the requests, and `ResponseQueue` answers them.
 *
 * Kafka serves one request per connection at a time, and clients rely on each request seeing the
 * effects of the previous one. Consecutive produce requests can still overlap, because they are
 * appended in order and only their acknowledgements wait.
 *
 * The socket is not read while a complete request is waiting to start, so a client that sends too
 * fast or reads too slowly is blocked by TCP instead of using memory. The same goes for a large
 * request that waits for its memory.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { isOperationalError, reportUnexpectedError } from '../../../proto/rpc/handler-errors.ts';
import { DeadlineTimer } from '../../../proto/runtime/clock.ts';
import type { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import type { ClientLane } from '../../../proto/runtime/scheduler.ts';
import type { ByteSocket, PortResources, SocketHandlers } from '../../../proto/runtime/socket.ts';
import type { Throttle } from '../../api/quotas.ts';
import { Dispatcher, type DispatcherOptions } from './dispatcher.ts';
import { type ReaderOptions, RequestReader } from './request-reader.ts';
import { ResponseQueue } from './response-queue.ts';
import type { KafkaPeer, Releasable } from './router.ts';
import { SaslSession } from './sasl-session.ts';

interface ConnectionOptions extends DispatcherOptions, PortResources, ReaderOptions {
  /** `error` is undefined unless the broker dropped the connection because of a problem. */
  onClosed(error: HighwaterError | undefined): void;
}

interface Request {
  readonly frame: Buffer;
  readonly isPipelined: boolean;
}

/** Each request takes the connection from `receiving` through `waiting` and `scheduled`, and back. */
type State =
  /** The next request is incomplete. */
  | { readonly kind: 'receiving' }
  /** The request waits for earlier requests, for the client to read, or for the produce quota. */
  | { readonly kind: 'waiting'; readonly request: Request }
  /** The scheduler has the request. `drop` cancels it, and is set only while it waits for its turn. */
  | { readonly kind: 'scheduled'; readonly request: Request; drop: (() => void) | undefined }
  /** No more requests start, and the connection closes after the last response. */
  | { readonly kind: 'ending' }
  | { readonly kind: 'closed' };

const receiving: State = { kind: 'receiving' };

export class KafkaConnection implements KafkaPeer, SocketHandlers {
  readonly host: string;
  readonly openedAtMs: number;
  readonly sasl: SaslSession;
  readonly #abort = new AbortController();
  readonly closed: AbortSignal = this.#abort.signal;
  readonly #socket: ByteSocket;
  readonly #options: ConnectionOptions;
  readonly #lane: ClientLane;
  readonly #dispatcher: Dispatcher;
  readonly #reader: RequestReader;
  readonly #responses: ResponseQueue;
  /** Holds back produce requests while the client is over its quota. */
  readonly #throttle: Throttle;
  readonly #timer: DeadlineTimer;
  #state = receiving;
  /**
   * The produce requests of a client that has gone still run. With `acks=0`, a producer closes its
   * connection right after writing them.
   */
  #hasClientGone = false;
  /** When a request last began to arrive or stopped waiting, or a response was last ready or written. */
  #progressAtMs: number;

  constructor(socket: ByteSocket, options: ConnectionOptions) {
    const { remote, listener } = socket;
    const { clock, requestBudget, responseBudget, slot } = options;
    this.#socket = socket;
    this.#options = options;
    this.host = remote.slice(0, remote.lastIndexOf(':'));
    this.openedAtMs = clock.now();
    this.#progressAtMs = this.openedAtMs;
    const lane = options.openLane(this, () => this.sasl.payer);
    this.#lane = lane;
    this.#dispatcher = new Dispatcher(options, this, { connection: remote, listener, lane });
    this.sasl = new SaslSession(options, socket, this.closed, lane);
    const open = (budget: MemoryBudget) => budget.open(remote, slot, () => this.#evict());
    this.#reader = new RequestReader(options, open(requestBudget), {
      onChange: this.#onProgress,
      onError: this.#onError,
    });
    const memory = { requests: open(requestBudget), responses: open(responseBudget) };
    this.#responses = new ResponseQueue(socket, memory, {
      onAnswered: (isClientReading) => {
        this.#reader.releaseReservation();
        if (isClientReading) this.#onProgress();
        else this.#advance();
      },
      onWritten: this.#onProgress,
    });
    this.#throttle = options.admission.quotas.produce.createThrottle(this.#onProgress);
    this.#timer = new DeadlineTimer(clock, () => this.#checkTimeout());
    this.#checkTimeout();
  }

  onBytes(chunk: Buffer): void {
    if (this.#state.kind === 'ending' || this.#state.kind === 'closed') return;
    if (this.#isIdle) this.#progressAtMs = this.#options.clock.now();
    this.#reader.push(chunk);
    this.#advance();
  }

  onClose(): void {
    this.#hasClientGone = true;
    this.#responses.disconnect();
    this.#advance();
  }

  releaseAfterResponse(buffers: readonly Releasable[]): void {
    this.#responses.releaseAfterResponse(buffers);
  }

  end(): void {
    if (this.#state.kind === 'closed' || this.#hasClientGone) return;
    const isStarting = this.#state.kind === 'scheduled' && this.#state.drop === undefined;
    this.#leaveFor({ kind: 'ending' });
    // A request that ends its own connection is not in flight yet, and must be answered first.
    if (!isStarting) this.#advance();
  }

  close(reason: string): void {
    this.#close(new HighwaterError('CANCELLED', reason));
  }

  get #next(): Request | undefined {
    return 'request' in this.#state ? this.#state.request : undefined;
  }

  get #isIdle(): boolean {
    return this.#responses.isEmpty && this.#next === undefined && this.#reader.isEmpty;
  }

  readonly #onProgress = (): void => {
    this.#progressAtMs = this.#options.clock.now();
    this.#advance();
  };

  /** Runs after every event. Makes all transitions that are possible, and updates flow control. */
  #advance(): void {
    try {
      while (this.#step());
    } catch (thrown) {
      this.#onError(thrown);
    }
    this.#reader.updateMemory(this.#next?.frame.length ?? 0, !this.#responses.hasRequests);
    if (this.#isFinished) this.#close();
    if (this.#state.kind !== 'closed')
      this.#socket.setPaused(this.#next !== undefined || this.#reader.isBlocked);
  }

  /** Makes one transition. Returns false if the connection has to wait for an event. */
  #step(): boolean {
    const state = this.#state;
    if (state.kind === 'receiving') return this.#receive();
    if (state.kind !== 'waiting' || !this.#mayStart(state.request)) return false;
    this.#schedule(state.request);
    return true;
  }

  #receive(): boolean {
    const { maxKafkaProduceBytes, maxKafkaUnauthenticatedBytes } = limits;
    const frame = this.#reader.next(
      this.sasl.hasAuthenticated ? maxKafkaProduceBytes : maxKafkaUnauthenticatedBytes,
    );
    if (frame === undefined) return false;
    const request = { frame, isPipelined: this.#dispatcher.isPipelined(frame) };
    this.#state = { kind: 'waiting', request };
    return true;
  }

  #mayStart({ isPipelined }: Request): boolean {
    const responses = this.#responses;
    if (!responses.hasRoom) return false;
    if (!isPipelined) return !responses.hasRequests;
    if (!responses.isPipelined) return false;
    if (responses.hasRequests && this.#options.isBacklogged(this.#socket.remote)) return false;
    const { principal } = this.sasl;
    return principal === undefined || this.#throttle.tryPass(principal);
  }

  #schedule(request: Request): void {
    const state: State = { kind: 'scheduled', request, drop: undefined };
    this.#state = state;
    state.drop = this.#lane.start(request.frame.length, () => {
      const wasQueued = state.drop !== undefined;
      state.drop = undefined;
      this.#start(request);
      if (this.#state === state) this.#state = receiving;
      if (wasQueued) this.#advance();
    });
  }

  #start({ frame, isPipelined }: Request): void {
    try {
      const { decodedBytes, response } = this.#dispatcher.dispatch(frame);
      response.then(this.#responses.add(frame.length, decodedBytes, isPipelined), this.#onError);
    } catch (thrown) {
      this.#onError(thrown);
    }
  }

  get #isFinished(): boolean {
    if (!this.#hasClientGone) return this.#state.kind === 'ending' && this.#responses.isEmpty;
    return this.#next?.isPipelined !== true || !this.#responses.isPipelined;
  }

  #timeoutAtMs(): number {
    if (!this.sasl.hasAuthenticated) return this.openedAtMs + limits.maxKafkaAuthenticationMs;
    // The client is waiting for the broker, and requests have their own deadlines.
    if (
      this.#responses.hasRequests ||
      this.#state.kind === 'scheduled' ||
      this.#throttle.isWaiting ||
      this.#reader.isWaitingForMemory
    )
      return this.#options.clock.now() + limits.maxKafkaTransferMs;
    return (
      this.#progressAtMs +
      (this.#isIdle ? limits.maxRpcConnectionIdleMs : limits.maxKafkaTransferMs)
    );
  }

  #checkTimeout(): void {
    const atMs = this.#timeoutAtMs();
    const nowMs = this.#options.clock.now();
    // A transfer that starts from now on has this long, so requests need not touch the timer.
    if (nowMs < atMs) this.#timer.arm(Math.min(atMs, nowMs + limits.maxKafkaTransferMs));
    else this.#close(this.#timeoutError());
  }

  /** The error to close with after a timeout. Undefined for an idle connection, which closes normally. */
  #timeoutError(): HighwaterError | undefined {
    if (!this.sasl.hasAuthenticated) {
      const message = `the client did not authenticate within ${limits.maxKafkaAuthenticationMs} ms`;
      return new HighwaterError('UNAUTHENTICATED', message);
    }
    const message = `the client took over ${limits.maxKafkaTransferMs} ms to send a request or read a response`;
    return this.#isIdle ? undefined : new HighwaterError('DEADLINE_EXCEEDED', message);
  }

  #evict(): void {
    const message =
      "the broker's memory for requests or unread responses is full, and this connection is among its largest users; send fewer or smaller requests at once, and read responses as they arrive";
    this.#close(new HighwaterError('OVERLOADED', message));
  }

  readonly #onError = (thrown: unknown): void => {
    if (!isOperationalError(thrown)) reportUnexpectedError(this.#options, 'Kafka', thrown);
    this.#close(HighwaterError.from(thrown));
  };

  /** Changes to `state`, and drops the request that has not started, if there is one. */
  #leaveFor(state: State): void {
    if (this.#state.kind === 'scheduled') this.#state.drop?.();
    this.#state = state;
  }

  /** Also drops all buffers, because pending writes can keep this object alive for minutes. */
  #close(error?: HighwaterError): void {
    if (this.#state.kind === 'closed') return;
    this.#leaveFor({ kind: 'closed' });
    this.#responses.close();
    this.#reader.close();
    this.#timer.cancel();
    this.#throttle.close();
    this.#socket.close();
    this.#abort.abort(new HighwaterError('CONNECTION_LOST', 'the connection was closed'));
    this.#options.onClosed(error);
  }
}
