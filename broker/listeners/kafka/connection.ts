/**
 * One Kafka connection: decides when each request starts, and sends the responses in request order,
 * which is how clients match them.
 *
 * Kafka serves one request per connection at a time, and clients rely on each request seeing the
 * effects of the previous one. Consecutive produce requests can still overlap, because they are
 * appended in order and only their acknowledgements wait.
 *
 * The socket is not read while a complete request is waiting to start, so a client that sends too
 * fast or reads too slowly is blocked by TCP instead of using memory. The same goes for a large
 * request that waits for its memory.
 */
import { FrameReader } from '../../../proto/kafka/frame-reader.ts';
import { totalLength } from '../../../proto/model/buffer-retention.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import { Queue } from '../../../proto/model/queue.ts';
import { isOperationalError, reportUnexpectedError } from '../../../proto/rpc/handler-errors.ts';
import { DeadlineTimer } from '../../../proto/runtime/clock.ts';
import type { BudgetAccount } from '../../../proto/runtime/memory-budget.ts';
import type { ClientLane } from '../../../proto/runtime/scheduler.ts';
import type { ByteSocket, PortResources, SocketHandlers } from '../../../proto/runtime/socket.ts';
import type { Throttle } from '../../api/quotas.ts';
import { Dispatcher, type DispatcherOptions } from './dispatcher.ts';
import type { LargeRequest, LargeRequests } from './large-requests.ts';
import type { KafkaPeer, Releasable } from './router.ts';
import { SaslSession } from './sasl-session.ts';

interface ConnectionOptions extends DispatcherOptions, PortResources {
  readonly serial: number;
  readonly largeRequests: LargeRequests;
  /** `error` is undefined unless the broker dropped the connection because of a problem. */
  onClosed(error: HighwaterError | undefined): void;
}

/** A request that has started, and whose response has not been passed to the socket. */
interface InFlightRequest {
  readonly isPipelined: boolean;
  readonly frameBytes: number;
  readonly heldBytes: number;
  response: Uint8Array[] | undefined;
  /** Pooled buffers that the response refers to. */
  borrowed: readonly Releasable[] | undefined;
}

/** The approximate memory of a queued write, which dominates when responses are small. */
const writeOverheadBytes = 1024;
/** A large request cannot reserve memory before this much of it has arrived. */
const minReservingBytes = 64 * 1024;
const resolved = Promise.resolve();

export class KafkaConnection implements KafkaPeer, SocketHandlers {
  readonly host: string;
  readonly serial: number;
  readonly openedAtMs: number;
  readonly sasl: SaslSession;
  readonly #lane: ClientLane;
  readonly #socket: ByteSocket;
  readonly #options: ConnectionOptions;
  readonly #dispatcher: Dispatcher;
  readonly #frames = new FrameReader();
  readonly #inFlight = new Queue<InFlightRequest>();
  readonly #abort = new AbortController();
  readonly closed: AbortSignal = this.#abort.signal;
  readonly #timer: DeadlineTimer;
  /** Bytes received whose requests have not started. */
  readonly #receivedMemory: BudgetAccount;
  readonly #inFlightMemory: BudgetAccount;
  readonly #responseMemory: BudgetAccount;
  /**
   * - `ending`: no more requests start, and the connection closes after the last response.
   * - `disconnected`: the client has gone, but the produce requests that it sent still run. With
   *   `acks=0`, a producer closes its connection right after writing them.
   */
  #state: 'open' | 'ending' | 'disconnected' | 'closed' = 'open';
  /** The next complete request. */
  #waiting: { readonly frame: Buffer; readonly isPipelined: boolean } | undefined;
  /** Holds back produce requests while the client is over its quota. */
  readonly #throttle: Throttle;
  /** The oldest request, from when it asks for a reservation until its response. */
  #large: LargeRequest | undefined;
  #inFlightBytes = 0;
  #isScheduled = false;
  #dropScheduled: (() => void) | undefined;
  #isAdvancing = false;
  #isSendScheduled = false;
  /** When a request last began to arrive or completed, or a response was last written. */
  #progressAtMs: number;

  constructor(socket: ByteSocket, options: ConnectionOptions) {
    const { remote } = socket;
    const { clock, requestBudget, responseBudget, slot } = options;
    this.#socket = socket;
    this.#options = options;
    this.host = remote.slice(0, remote.lastIndexOf(':'));
    this.serial = options.serial;
    this.openedAtMs = clock.now();
    this.#progressAtMs = this.openedAtMs;
    this.#lane = options.openLane(this, () => this.sasl.payer);
    this.#dispatcher = new Dispatcher(options, this, {
      connection: remote,
      listener: socket.listener,
      lane: this.#lane,
    });
    const evict = (): void =>
      this.#close(
        new HighwaterError(
          'OVERLOADED',
          'the memory for clients is full, and this connection used the most',
        ),
      );
    this.#receivedMemory = requestBudget.open(remote, slot, evict);
    this.#inFlightMemory = requestBudget.open(remote, slot, evict);
    this.#responseMemory = responseBudget.open(remote, slot, evict);
    this.sasl = new SaslSession(options, socket, this.closed, this.#lane);
    this.#throttle = options.admission.quotas.produce.createThrottle(() => {
      this.#progressAtMs = clock.now();
      this.#advance();
    });
    this.#timer = new DeadlineTimer(clock, () => this.#checkTimeout());
    this.#checkTimeout();
  }

  onBytes(chunk: Buffer): void {
    if (this.#state !== 'open') return;
    if (this.#isIdle) this.#progressAtMs = this.#options.clock.now();
    this.#frames.push(chunk);
    this.#advance();
  }

  onClose(): void {
    if (this.#state !== 'open') return this.#close();
    this.#state = 'disconnected';
    this.#responseMemory.close();
    this.#advance();
  }

  releaseAfterResponse(buffers: readonly Releasable[]): void {
    const request = this.#inFlight.at(0);
    if (request !== undefined) request.borrowed = buffers;
  }

  end(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#advance();
  }

  close(reason: string): void {
    this.#close(new HighwaterError('CANCELLED', reason));
  }

  get #owesResponses(): boolean {
    return this.#inFlight.length > 0 || this.#responseMemory.used > 0;
  }

  get #isIdle(): boolean {
    return !this.#owesResponses && this.#waiting === undefined && this.#frames.isEmpty;
  }

  get #canStart(): boolean {
    if (this.#waiting === undefined || this.#state === 'ending') return false;
    if (this.#responseMemory.used > limits.maxKafkaUnreadBytes) return false;
    if (this.#inFlight.length === 0) return true;
    return (
      this.#isPipelining &&
      !this.#options.isBacklogged(this.#socket.remote) &&
      this.#inFlight.length < limits.maxKafkaPipelinedRequests &&
      this.#inFlightBytes < limits.maxKafkaPipelinedBytes
    );
  }

  get #isWithinQuota(): boolean {
    const { principal } = this.sasl;
    return (
      this.#waiting?.isPipelined !== true ||
      principal === undefined ||
      this.#throttle.tryPass(principal)
    );
  }

  /** Whether the next request and all those in flight are pipelined. */
  get #isPipelining(): boolean {
    return this.#waiting?.isPipelined === true && this.#inFlight.at(0)?.isPipelined !== false;
  }

  /** Runs after every event. Starts the requests that can start, and updates flow control. */
  #advance(): void {
    if (this.#isAdvancing) return;
    this.#isAdvancing = true;
    this.#readFrame();
    while (!this.#isScheduled && this.#canStart && this.#isWithinQuota) {
      this.#isScheduled = true;
      const bytes = this.#waiting?.frame.length ?? 0;
      this.#dropScheduled = this.#lane.start(bytes, this.#onScheduled);
      this.#readFrame();
    }
    const { largeRequests } = this.#options;
    if (this.#needsReservation && this.#inFlight.length === 0) this.#reserve();
    this.#isAdvancing = false;
    const isReserved = largeRequests.isGranted(this.#large) && this.#inFlight.length === 0;
    const waitingBytes = isReserved ? 0 : (this.#waiting?.frame.length ?? 0);
    this.#receivedMemory.set(this.#frames.memoryBytes + waitingBytes);
    if (this.#state === 'ending' && !this.#owesResponses && !this.#isScheduled) this.#close();
    if (this.#state === 'disconnected' && !this.#isPipelining) this.#close();
    if (this.#state === 'closed') return;
    this.#socket.setPaused(
      this.#waiting !== undefined || this.#needsReservation || largeRequests.isWaiting(this.#large),
    );
  }

  /**
   * Whether the incomplete frame must ask for a reservation before more of it is read. It starts in
   * the shared budget while that has room, so that a sender that stalls early holds up nobody.
   */
  get #needsReservation(): boolean {
    if (this.#frames.declaredBytes <= limits.maxRpcMessageBytes) return false;
    if (this.#large !== undefined && this.#inFlight.length === 0) return false;
    const { used, limit } = this.#options.requestBudget;
    const allowance = used < limit / 4 ? limits.maxRpcMessageBytes / 4 : minReservingBytes;
    return this.#frames.receivedBytes >= allowance;
  }

  #reserve(): void {
    const bytes = this.#frames.declaredBytes;
    const isComplete = (): boolean => this.#waiting !== undefined || this.#inFlight.length > 0;
    this.#large = {
      principal: this.#options.slot.name,
      bytes,
      receivedBytes: () => (isComplete() ? bytes : this.#frames.receivedBytes),
      onGranted: () => {
        this.#progressAtMs = this.#options.clock.now();
        if (!isComplete()) this.#frames.preallocate();
        this.#advance();
      },
      onRevoked: () => {
        // From here on, the shared budget or the produce path accounts for a complete request.
        if (isComplete()) return this.#advance();
        const message = `the client was too slow to send a request of ${bytes} bytes while others waited for memory; send smaller requests`;
        this.#close(new HighwaterError('DEADLINE_EXCEEDED', message));
      },
    };
    this.#options.largeRequests.reserve(this.#large);
  }

  #releaseReservation(): void {
    const large = this.#large;
    this.#large = undefined;
    if (large !== undefined) this.#options.largeRequests.release(large);
  }

  #readFrame(): void {
    if (this.#waiting !== undefined) return;
    try {
      const frame = this.#frames.next(
        this.sasl.hasAuthenticated
          ? limits.maxKafkaProduceBytes
          : limits.maxKafkaUnauthenticatedBytes,
      );
      this.#waiting = frame && { frame, isPipelined: this.#dispatcher.isPipelined(frame) };
    } catch (thrown) {
      this.#onError(thrown);
    }
  }

  readonly #onScheduled = (): void => {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    try {
      if (waiting !== undefined) this.#start(waiting.frame, waiting.isPipelined);
    } catch (thrown) {
      this.#onError(thrown);
    }
    this.#isScheduled = false;
    this.#advance();
  };

  #start(frame: Buffer, isPipelined: boolean): void {
    const { decodedBytes, response } = this.#dispatcher.dispatch(frame);
    // The log accounts for the bytes of a produce request.
    const heldBytes = decodedBytes + (isPipelined ? 0 : frame.length);
    const request = {
      isPipelined,
      frameBytes: frame.length,
      heldBytes,
      response: undefined,
      borrowed: undefined,
    };
    this.#inFlight.push(request);
    this.#inFlightBytes += frame.length;
    this.#inFlightMemory.charge(heldBytes);
    response.then((chunks) => this.#onResponse(request, chunks), this.#onError);
  }

  #onResponse(request: InFlightRequest, response: Uint8Array[]): void {
    if (this.#state === 'closed') return;
    request.response = response;
    if (this.#responseMemory.used === 0) this.#progressAtMs = this.#options.clock.now();
    this.#responseMemory.charge(memoryOf(response));
    if (this.#isSendScheduled) return;
    // Pipelined requests that complete together, as after a flush, share one write.
    this.#isSendScheduled = this.#inFlight.length > 1;
    if (this.#isSendScheduled) void resolved.then(this.#sendResponses);
    else this.#sendResponses();
  }

  /** Sends the responses that no earlier request holds back. */
  readonly #sendResponses = (): void => {
    this.#isSendScheduled = false;
    const borrowed = this.#inFlight.at(0)?.borrowed;
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    for (
      let first = this.#inFlight.at(0);
      first?.response !== undefined;
      first = this.#inFlight.at(0)
    ) {
      this.#inFlight.shift();
      this.#releaseReservation();
      this.#inFlightBytes -= first.frameBytes;
      this.#inFlightMemory.release(first.heldBytes);
      bytes += memoryOf(first.response);
      for (const chunk of first.response) chunks.push(chunk);
    }
    if (bytes > 0 && this.#state !== 'disconnected') this.#write(chunks, bytes, borrowed);
    this.#advance();
  };

  #write(chunks: Uint8Array[], bytes: number, borrowed: readonly Releasable[] | undefined): void {
    this.#socket.write(chunks, () => {
      if (borrowed !== undefined) for (const buffer of borrowed) buffer.release();
      this.#progressAtMs = this.#options.clock.now();
      this.#responseMemory.release(bytes);
      this.#advance();
    });
  }

  #timeoutAtMs(): number {
    if (!this.sasl.hasAuthenticated) return this.openedAtMs + limits.maxKafkaAuthenticationMs;
    // The client is waiting for the broker, and requests have their own deadlines.
    if (
      this.#inFlight.length > 0 ||
      this.#isScheduled ||
      this.#throttle.isWaiting ||
      this.#options.largeRequests.isWaiting(this.#large)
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
    else if (!this.sasl.hasAuthenticated)
      this.#close(
        new HighwaterError(
          'UNAUTHENTICATED',
          `the client did not authenticate within ${limits.maxKafkaAuthenticationMs} ms`,
        ),
      );
    else if (this.#isIdle) this.#close();
    else
      this.#close(
        new HighwaterError(
          'DEADLINE_EXCEEDED',
          `the client took over ${limits.maxKafkaTransferMs} ms to send a request or read a response`,
        ),
      );
  }

  readonly #onError = (thrown: unknown): void => {
    if (!isOperationalError(thrown)) reportUnexpectedError(this.#options, 'Kafka', thrown);
    this.#close(HighwaterError.from(thrown));
  };

  /** Also drops all buffers, because pending writes can keep this object alive for minutes. */
  #close(error?: HighwaterError): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#waiting = undefined;
    this.#dropScheduled?.();
    this.#frames.clear();
    this.#inFlight.clear();
    this.#releaseReservation();
    this.#receivedMemory.close();
    this.#inFlightMemory.close();
    this.#responseMemory.close();
    this.#timer.cancel();
    this.#throttle.close();
    this.#socket.close();
    this.#abort.abort(new HighwaterError('CONNECTION_LOST', 'the connection was closed'));
    this.#options.onClosed(error);
  }
}

function memoryOf(response: readonly Uint8Array[]): number {
  return response.length === 0 ? 0 : writeOverheadBytes + totalLength(response);
}
