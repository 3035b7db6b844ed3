/** The server side of unary calls and streams, from the request headers to the final status. */
import { asMaybeWritten, HighwaterError } from '../model/errors.ts';
import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import { beginActivity } from '../runtime/activity.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type { BudgetAccount } from '../runtime/memory-budget.ts';
import {
  methodLabel,
  type RpcCallContext,
  type RpcStream,
  type RpcStreamHandlers,
  type StreamHandler,
  type StreamMethod,
  type UnaryHandler,
  type UnaryMethod,
} from '../runtime/rpc.ts';
import { estimateDecodedBytes } from './decoded-size.ts';
import {
  captureThrown,
  type ErrorSink,
  isOperationalError,
  reportUnexpectedError,
} from './handler-errors.ts';
import {
  checkMessageSize,
  IncomingMessages,
  OutgoingMessages,
  toDecodeError,
} from './message-flow.ts';
import { errorToStatus, okStatus } from './status.ts';
import type { ServerTransport, ServerTransportListener } from './transport.ts';

interface ServerUnaryOptions {
  readonly context: RpcCallContext;
  readonly clock: Clock;
  /** Charged with the request's memory while the handler runs. */
  readonly memory: BudgetAccount;
  readonly errorSink: ErrorSink;
  /** `error` is undefined if the call ended normally. */
  readonly onClosed: (call: object, error: HighwaterError | undefined) => void;
}

/**
 * The server side of a unary call. The deadline starts when the headers arrive, so a request that
 * is never completed also times out (rule stalled-clients).
 */
export class ServerUnary<Request, Response> implements ServerTransportListener {
  readonly #method: UnaryMethod<Request, Response>;
  readonly #handler: UnaryHandler<Request, Response>;
  readonly #transport: ServerTransport;
  readonly #options: ServerUnaryOptions;
  readonly #timer: Timer;
  #request: Buffer | undefined;
  /** Undefined until the handler has begun. */
  #running: RunningHandler<Response> | undefined;
  #isClosed = false;

  constructor(
    method: UnaryMethod<Request, Response>,
    handler: UnaryHandler<Request, Response>,
    transport: ServerTransport,
    options: ServerUnaryOptions,
  ) {
    this.#method = method;
    this.#handler = handler;
    this.#transport = transport;
    this.#options = options;
    this.#timer = options.clock.after(options.context.timeoutMs, () => this.#expire());
    transport.read();
  }

  cancel(error: HighwaterError): void {
    if (this.#isClosed) return;
    this.#transport.close(errorToStatus(error));
    this.#close(error);
  }

  onMessage(bytes: Buffer): void {
    if (this.#isClosed) return;
    if (this.#request === undefined) {
      this.#request = bytes;
      this.#transport.read();
    } else
      this.cancel(
        new HighwaterError('INVALID_REQUEST', 'received two request messages in a unary call'),
      );
  }

  onHalfClose(): void {
    if (this.#isClosed) return;
    const { memory, errorSink } = this.#options;
    const call: UnaryCall<Response> = {
      start: () => this.#start(),
      respond: (response) => this.#respond(response),
      cancel: (error) => this.cancel(error),
    };
    this.#running = { call, path: this.#method.path, memory, errorSink };
    void serve(this.#running);
  }

  onClose(): void {
    this.#close(new HighwaterError('CANCELLED', 'the client cancelled the call or disconnected'));
  }

  #respond(response: Response): void {
    const parts = this.#method.response.encode(response);
    // The request has been applied, even if the response is too large to send.
    checkMessageSize(parts, 'maybe-written');
    this.#transport.write([parts], () => {});
    this.#transport.close(okStatus);
    this.#close(undefined);
  }

  /** Separate from `serve`, whose suspended frame would retain the request longer than needed. */
  #start(): Promise<Response> {
    beginActivity(methodLabel(this.#method));
    const bytes = this.#request;
    this.#request = undefined;
    if (bytes === undefined)
      throw new HighwaterError('INVALID_REQUEST', 'the unary call ended without a request message');
    return this.#handler(this.#admit(bytes), this.#options.context);
  }

  /**
   * Decodes the request, unless its connection or principal is over its memory limit
   * (rule large-pending-requests).
   */
  #admit(bytes: Buffer): Request {
    if (bytes.length <= limits.maxRpcSmallRequestBytes) return this.#decode(bytes);
    const { memory } = this.#options;
    const maxBytes = limits.maxRpcConnectionRequestBytes;
    if (memory.connectionUsed >= maxBytes) {
      throw new HighwaterError(
        'OVERLOADED',
        `in-flight requests on this connection use ${memory.connectionUsed} bytes; the limit is ${maxBytes}`,
        { outcome: 'not-written' },
      );
    }
    if (!memory.hasRoom) {
      const message = `in-flight requests have reached this broker's limit of ${limits.maxRpcRequestBytes} bytes; send fewer at a time`;
      throw new HighwaterError('OVERLOADED', message, { outcome: 'not-written' });
    }
    const request = this.#decode(bytes);
    memory.set(bytes.length + estimateDecodedBytes(request));
    return request;
  }

  #decode(bytes: Buffer): Request {
    try {
      return this.#method.request.decode(bytes);
    } catch (caught) {
      throw toDecodeError(caught);
    }
  }

  #expire(): void {
    const hasStarted = this.#running !== undefined;
    const stage = hasStarted ? 'the response was ready' : 'the request was fully received';
    this.cancel(
      new HighwaterError('DEADLINE_EXCEEDED', `the deadline passed before ${stage}`, {
        outcome: hasStarted ? 'maybe-written' : 'not-written',
      }),
    );
  }

  #close(error: HighwaterError | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer.cancel();
    if (this.#running !== undefined) this.#running.call = undefined;
    this.#options.onClosed(this, error);
  }
}

/**
 * The state retained while a handler runs. `call` is cleared when the call closes: a write can wait
 * for minutes after its client has left, and must not retain the stream and connection (rule waiting-writes).
 */
interface RunningHandler<Response> {
  call: UnaryCall<Response> | undefined;
  readonly path: string;
  readonly memory: BudgetAccount;
  readonly errorSink: ErrorSink;
}

interface UnaryCall<Response> {
  start(): Promise<Response>;
  respond(response: Response): void;
  cancel(error: HighwaterError): void;
}

/** Runs the handler and sends its result or error. Never rejects. */
async function serve<Response>(running: RunningHandler<Response>): Promise<void> {
  try {
    const response = await startHandler(running);
    running.call?.respond(response);
  } catch (thrown) {
    if (!isOperationalError(thrown)) reportUnexpectedError(running.errorSink, running.path, thrown);
    const error = isOperationalError(thrown)
      ? thrown
      : new HighwaterError('INTERNAL', 'internal error');
    running.call?.cancel(error);
  } finally {
    // Release only now, even if the client left earlier: the handler held the request until here.
    running.memory.set(0);
  }
}

/** Separate from `serve`, whose suspended frame would retain the call. */
function startHandler<Response>({ call }: RunningHandler<Response>): Promise<Response> {
  invariant(call !== undefined, 'a handler starts only on an open call');
  return call.start();
}

interface ServerStreamOptions {
  readonly context: RpcCallContext;
  readonly errorSink: ErrorSink;
  /** `error` is undefined if the stream ended normally. */
  readonly onClosed: (stream: object, error: HighwaterError | undefined) => void;
}

/**
 * The server side of a stream. It closes when the handler ends it or throws, or the client leaves.
 */
export class ServerStream<Request, Response>
  implements RpcStream<Response>, ServerTransportListener
{
  readonly #method: StreamMethod<Request, Response>;
  readonly #transport: ServerTransport;
  readonly #options: ServerStreamOptions;
  readonly #label: string;
  readonly #outgoing: OutgoingMessages;
  readonly #incoming: IncomingMessages<Request>;
  #handlers: RpcStreamHandlers<Request> = { onMessage() {}, onClose() {} };
  #isEnding = false;
  #isClosed = false;

  constructor(
    method: StreamMethod<Request, Response>,
    transport: ServerTransport,
    options: ServerStreamOptions,
  ) {
    this.#method = method;
    this.#transport = transport;
    this.#options = options;
    this.#label = methodLabel(method);
    this.#outgoing = new OutgoingMessages(transport, () =>
      this.#runHandler(() => this.#handlers.onDrain?.()),
    );
    this.#incoming = new IncomingMessages(transport, method.request, {
      deliver: (message) => this.#runHandler(() => this.#handlers.onMessage(message)),
      // The status covers the whole stream, whose earlier messages may have been applied.
      onDecodeError: (error) => this.cancel(asMaybeWritten(error)),
    });
  }

  /** Runs the handler; it may send, end and cancel before it returns its own handlers. */
  start(handler: StreamHandler<Request, Response>): void {
    beginActivity(this.#label);
    this.#runHandler(() => {
      this.#handlers = handler(this, this.#options.context);
    });
    this.#incoming.readMore();
  }

  send(message: Response, sent?: () => void): boolean {
    if (this.#isClosed || this.#isEnding) return true;
    const parts = this.#method.response.encode(message);
    try {
      // The request behind this response, and possibly others, has already been applied.
      return this.#outgoing.send(parts, checkMessageSize(parts, 'maybe-written'), sent);
    } catch (error) {
      this.cancel(HighwaterError.from(error));
      return true;
    }
  }

  pause(): void {
    this.#incoming.pause();
  }

  resume(): void {
    this.#incoming.resume();
  }

  end(): void {
    if (this.#isClosed || this.#isEnding) return;
    this.#isEnding = true;
    this.#outgoing.end(() => this.#transport.close(okStatus));
  }

  cancel(error?: HighwaterError): void {
    if (this.#isClosed) return;
    // A handler passes on what its asynchronous work threw, which is treated as if it had thrown it.
    if (error?.code === 'INTERNAL' && error.cause !== undefined) return this.#onThrown(error.cause);
    const cause = error ?? new HighwaterError('CANCELLED', 'the server cancelled the stream');
    this.#transport.close(errorToStatus(cause));
    this.#close(cause);
  }

  onStopping(): void {
    if (!this.#isClosed) this.#runHandler(() => this.#handlers.onStopping?.());
  }

  onMessage(bytes: Buffer): void {
    beginActivity(this.#label);
    this.#incoming.receive(bytes);
  }

  onHalfClose(): void {
    this.#incoming.end(() => {
      if (this.#handlers.onEnd === undefined) this.end();
      else this.#runHandler(() => this.#handlers.onEnd?.());
    });
  }

  onClose(): void {
    if (this.#isEnding) this.#close(undefined);
    else
      this.#close(new HighwaterError('CANCELLED', 'the client cancelled the call or disconnected'));
  }

  /** Defers `onClose` to a microtask, because a handler may be on the stack. */
  #close(error: HighwaterError | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#outgoing.stop();
    this.#incoming.stop();
    queueMicrotask(() => {
      this.#runHandler(() => this.#handlers.onClose(error));
      this.#options.onClosed(this, error);
    });
  }

  /** Cancels the stream if a handler throws. Only a HighwaterError is passed on to the client. */
  #runHandler(run: () => void): void {
    const failure = captureThrown(run);
    if (failure !== undefined) this.#onThrown(failure.thrown);
  }

  #onThrown(thrown: unknown): void {
    if (isOperationalError(thrown)) return this.cancel(thrown);
    reportUnexpectedError(this.#options.errorSink, this.#method.path, thrown);
    this.cancel(new HighwaterError('INTERNAL', 'internal error'));
  }
}
