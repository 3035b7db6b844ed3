/** The transport-independent part of a client: a channel, its unary calls and its streams. */
import { asNotWritten, type ErrorOutcome, HighwaterError } from '../model/errors.ts';
import { limits } from '../model/limits/limits.ts';
import { listenForAbort } from '../runtime/abort.ts';
import type { Clock, Timer } from '../runtime/clock.ts';
import type {
  CallOptions,
  RpcBytes,
  RpcChannel,
  RpcHeaders,
  RpcStream,
  RpcStreamHandlers,
  StreamMethod,
  UnaryMethod,
} from '../runtime/rpc.ts';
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
import { errorToStatus, type RpcStatus, statusToError } from './status.ts';
import type { ClientTransport, ClientTransportListener, OpenCall } from './transport.ts';

interface CallChannelOptions {
  readonly address: string;
  readonly clock: Clock;
  readonly errorSink: ErrorSink;
  readonly open: OpenCall;
  readonly receivedBytes?: () => number;
  /** Called after all calls have ended. Must not hang. */
  readonly closeConnection: () => Promise<void>;
}

interface CancellableCall {
  cancel(error: HighwaterError): void;
}

/** An RpcChannel over any transport. It tracks open calls so that `close` can cancel them. */
export class CallChannel implements RpcChannel {
  readonly address: string;
  readonly #options: CallChannelOptions;
  readonly #open = new Set<CancellableCall>();
  #onIdle: (() => void) | undefined;
  #closing: Promise<void> | undefined;

  constructor(options: CallChannelOptions) {
    this.address = options.address;
    this.#options = options;
  }

  receivedBytes(): number {
    return this.#options.receivedBytes?.() ?? 0;
  }

  async unary<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    if (this.#closing !== undefined) throw closedError('not-written');
    if (options.signal?.aborted === true) {
      throw new HighwaterError('CANCELLED', 'the request was cancelled before it was sent', {
        cause: options.signal.reason,
        outcome: 'not-written',
      });
    }
    const call = new ClientUnary(method, encodeRequest(method, request), {
      open: this.#options.open,
      clock: this.#options.clock,
      call: options,
      onClosed: (finished) => this.#onCallClosed(finished),
    });
    this.#open.add(call);
    return call.promise;
  }

  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handlers: RpcStreamHandlers<Response>,
    options: { readonly headers?: RpcHeaders } = {},
  ): RpcStream<Request> {
    if (this.#closing !== undefined) {
      queueMicrotask(() => handlers.onClose(closedError('not-written')));
      return closedStream;
    }
    const stream = new ClientStream(method, handlers, {
      open: this.#options.open,
      clock: this.#options.clock,
      errorSink: this.#options.errorSink,
      headers: options.headers ?? {},
      openTimeoutMs: limits.maxRpcOpenMs,
      onClosed: (call) => this.#onCallClosed(call),
    });
    this.#open.add(stream);
    return stream;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const idle = new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
    if (this.#open.size === 0) this.#onIdle?.();
    for (const call of this.#open) call.cancel(closedError('maybe-written'));
    await idle;
    await this.#options.closeConnection();
  }

  #onCallClosed(call: CancellableCall): void {
    this.#open.delete(call);
    if (this.#open.size === 0) this.#onIdle?.();
  }
}

function closedError(outcome: ErrorOutcome): HighwaterError {
  return new HighwaterError('CLOSED', 'cannot send the request: the channel is closed', {
    outcome,
  });
}

/** Returned by `stream` on a closed channel. */
const closedStream: RpcStream<unknown> = {
  send: () => true,
  pause() {},
  resume() {},
  end() {},
  cancel() {},
};

interface ClientUnaryOptions {
  readonly open: OpenCall;
  readonly clock: Clock;
  readonly call: CallOptions;
  readonly onClosed: (call: CancellableCall) => void;
}

/**
 * The client side of a unary call. It enforces the deadline locally, so the promise settles
 * whatever the server or the connection does.
 */
class ClientUnary<Request, Response> implements ClientTransportListener {
  readonly promise: Promise<Response>;
  readonly #method: UnaryMethod<Request, Response>;
  readonly #options: ClientUnaryOptions;
  readonly #transport: ClientTransport;
  readonly #timer: Timer;
  readonly #onAbort = () => {
    const cause: unknown = this.#options.call.signal?.reason;
    this.cancel(
      new HighwaterError('CANCELLED', 'the request was cancelled by its abort signal', { cause }),
    );
  };
  readonly #outcome = Promise.withResolvers<Response>();
  /**
   * Why this side cancelled the call. The status that follows shows whether the request was sent.
   */
  #cause: HighwaterError | undefined;
  #response: Buffer | undefined;
  #isClosed = false;

  constructor(
    method: UnaryMethod<Request, Response>,
    request: RpcBytes,
    options: ClientUnaryOptions,
  ) {
    this.#method = method;
    this.#options = options;
    this.promise = this.#outcome.promise;
    const { headers, timeoutMs, signal } = options.call;
    this.#transport = options.open({ path: method.path, headers: headers ?? {}, timeoutMs }, this);
    this.#timer = options.clock.after(timeoutMs, () =>
      this.cancel(
        new HighwaterError(
          'DEADLINE_EXCEEDED',
          `the server sent no response within ${Math.round(timeoutMs)} ms`,
        ),
      ),
    );
    if (signal !== undefined) listenForAbort(signal, this.#onAbort);
    this.#transport.read();
    this.#transport.write([request], () => {});
    this.#transport.halfClose();
  }

  cancel(error: HighwaterError): void {
    if (this.#isClosed || this.#cause !== undefined) return;
    this.#cause = error;
    this.#transport.cancel(errorToStatus(error));
  }

  onOpen(): void {}

  onMessage(bytes: Buffer): void {
    if (this.#response === undefined) {
      this.#response = bytes;
      this.#transport.read();
    } else
      this.cancel(new HighwaterError('INTERNAL', 'the server sent two responses to a unary call'));
  }

  onStatus(status: RpcStatus, wasSent: boolean): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#timer.cancel();
    this.#options.call.signal?.removeEventListener('abort', this.#onAbort);
    if (this.#cause !== undefined) this.#outcome.reject(markNotWrittenIf(!wasSent, this.#cause));
    else if (status.code !== 0) this.#outcome.reject(statusToError(status, wasSent));
    else this.#decode(this.#response);
    this.#options.onClosed(this);
  }

  #decode(response: Buffer | undefined): void {
    if (response === undefined) {
      this.#outcome.reject(
        new HighwaterError('INTERNAL', 'the server ended a unary call without a response'),
      );
      return;
    }
    try {
      this.#outcome.resolve(this.#method.response.decode(response));
    } catch (caught) {
      const decodeError = toDecodeError(caught);
      // The request was applied, so this must not be reported as an invalid request.
      this.#outcome.reject(new HighwaterError('INTERNAL', decodeError.message, { cause: caught }));
    }
  }
}

/** Encodes a request and checks its size before a call is opened. */
function encodeRequest<Request, Response>(
  method: UnaryMethod<Request, Response>,
  request: Request,
): RpcBytes {
  const parts = method.request.encode(request);
  checkMessageSize(parts);
  return parts;
}

function markNotWrittenIf(isUnsent: boolean, error: HighwaterError): HighwaterError {
  return isUnsent ? asNotWritten(error) : error;
}

interface ClientStreamOptions {
  readonly open: OpenCall;
  readonly clock: Clock;
  readonly errorSink: ErrorSink;
  readonly headers: RpcHeaders;
  readonly openTimeoutMs: number;
  /** Called after `onClose`. */
  readonly onClosed: (stream: CancellableCall) => void;
}

/**
 * The client side of a stream. A stream has no deadline, but it fails with CONNECTION_LOST if the
 * server does not accept it within `openTimeoutMs`.
 */
class ClientStream<Request, Response> implements RpcStream<Request>, ClientTransportListener {
  readonly #method: StreamMethod<Request, Response>;
  readonly #handlers: RpcStreamHandlers<Response>;
  readonly #options: ClientStreamOptions;
  readonly #transport: ClientTransport;
  readonly #outgoing: OutgoingMessages;
  readonly #incoming: IncomingMessages<Response>;
  readonly #openTimer: Timer;
  /** Why this side cancelled the stream. Takes precedence over the status that follows. */
  #cause: HighwaterError | undefined;
  /** The status has arrived, but closing may still wait for a message held during a pause. */
  #hasStatus = false;
  #isClosed = false;

  constructor(
    method: StreamMethod<Request, Response>,
    handlers: RpcStreamHandlers<Response>,
    options: ClientStreamOptions,
  ) {
    this.#method = method;
    this.#handlers = handlers;
    this.#options = options;
    this.#transport = options.open(
      { path: method.path, headers: options.headers, timeoutMs: undefined },
      this,
    );
    this.#outgoing = new OutgoingMessages(this.#transport, () =>
      this.#runHandler(() => handlers.onDrain?.()),
    );
    this.#incoming = new IncomingMessages(this.#transport, method.response, {
      deliver: (message) => this.#runHandler(() => handlers.onMessage(message)),
      onDecodeError: (error) => this.cancel(error),
    });
    this.#openTimer = options.clock.after(options.openTimeoutMs, () =>
      this.cancel(
        new HighwaterError(
          'CONNECTION_LOST',
          `the server did not accept the stream within ${options.openTimeoutMs} ms`,
        ),
      ),
    );
    this.#incoming.readMore();
  }

  send(message: Request, sent?: () => void): boolean {
    if (this.#isClosing()) return true;
    const parts = this.#method.request.encode(message);
    try {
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
    this.#outgoing.end(() => this.#transport.halfClose());
  }

  cancel(error?: HighwaterError): void {
    if (this.#isClosing()) return;
    this.#cause = error ?? new HighwaterError('CANCELLED', 'the client cancelled the stream');
    this.#outgoing.stop();
    this.#incoming.stop();
    if (this.#hasStatus) queueMicrotask(() => this.#close(this.#cause));
    else this.#transport.cancel(errorToStatus(this.#cause));
  }

  onOpen(): void {
    this.#openTimer.cancel();
  }

  onMessage(bytes: Buffer): void {
    this.#incoming.receive(bytes);
  }

  onStatus(status: RpcStatus, wasSent: boolean): void {
    this.#hasStatus = true;
    this.#outgoing.stop();
    if (this.#cause !== undefined) this.#close(this.#cause);
    else if (status.code === 0) this.#incoming.end(() => this.#close(undefined));
    else this.#close(statusToError(status, wasSent));
  }

  #isClosing(): boolean {
    return this.#isClosed || this.#cause !== undefined;
  }

  #close(error: HighwaterError | undefined): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#openTimer.cancel();
    this.#incoming.stop();
    this.#runHandler(() => this.#handlers.onClose(error));
    this.#options.onClosed(this);
  }

  /** Cancels the stream if a handler throws, since the handler may have missed a message. */
  #runHandler(run: () => void): void {
    const failure = captureThrown(run);
    if (failure === undefined) return;
    if (!isOperationalError(failure.thrown)) {
      reportUnexpectedError(this.#options.errorSink, this.#method.path, failure.thrown);
    }
    this.cancel(HighwaterError.from(failure.thrown));
  }
}
