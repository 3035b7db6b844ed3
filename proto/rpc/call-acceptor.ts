/**
 * The transport-independent part of a server: dispatches calls to handlers, tracks open calls, and
 * drains them on shutdown.
 */
import { HighwaterError } from '../model/errors.ts';
import { invariant } from '../model/invariant.ts';
import { limits } from '../model/limits/limits.ts';
import type { Clock } from '../runtime/clock.ts';
import { MemoryBudget } from '../runtime/memory-budget.ts';
import type {
  RpcCallContext,
  RpcRegistry,
  StreamHandler,
  StreamMethod,
  UnaryHandler,
  UnaryMethod,
} from '../runtime/rpc.ts';
import type { ErrorSink } from './handler-errors.ts';
import { ServerStream, ServerUnary } from './server-call.ts';
import { errorToStatus } from './status.ts';
import type { IncomingCall, ServerTransport, ServerTransportListener } from './transport.ts';

interface CallAcceptorOptions {
  readonly handlers: HandlerTable;
  readonly clock: Clock;
  readonly errorSink: ErrorSink;
  /** The default and maximum deadline of a unary call. */
  readonly maxUnaryTimeoutMs?: number;
}

interface OpenCallEntry {
  readonly cancel: (error: HighwaterError) => void;
  readonly onStopping?: () => void;
  readonly abort: AbortController;
}

export class CallAcceptor {
  readonly #options: CallAcceptorOptions;
  readonly #open = new Map<object, OpenCallEntry>();
  readonly #requestMemory = new MemoryBudget(limits.maxRpcRequestBytes);
  #isDraining = false;
  #idleWaiters: (() => void)[] = [];

  constructor(options: CallAcceptorOptions) {
    this.#options = options;
  }

  get openCount(): number {
    return this.#open.size;
  }

  accept(call: IncomingCall, transport: ServerTransport): ServerTransportListener {
    const entry = this.#options.handlers.find(call.path);
    if (this.#isDraining) return rejectCall(transport, shuttingDownError());
    if (entry === undefined) {
      return rejectCall(
        transport,
        new HighwaterError('UNSUPPORTED_VERSION', `this server does not implement ${call.path}`),
      );
    }
    const abort = new AbortController();
    const shared = {
      errorSink: this.#options.errorSink,
      onClosed: (closed: object, error: HighwaterError | undefined) =>
        this.#onCallClosed(closed, error),
    };
    if (entry.kind === 'unary') {
      const context = this.#createContext(
        call,
        transport,
        { signal: abort.signal, cancel: (error) => unary.cancel(error) },
        this.#unaryTimeoutMs(call),
      );
      const memory = this.#requestMemory.open(call.remote, call.owner);
      const options = { ...shared, context, memory, clock: this.#options.clock };
      const unary: ServerUnary<unknown, unknown> = new ServerUnary(
        entry.method,
        entry.handler,
        transport,
        options,
      );
      this.#open.set(unary, { cancel: context.cancel, abort });
      return unary;
    }
    const context = this.#createContext(
      call,
      transport,
      { signal: abort.signal, cancel: (error) => stream.cancel(error) },
      call.timeoutMs ?? Number.POSITIVE_INFINITY,
    );
    const stream: ServerStream<unknown, unknown> = new ServerStream(entry.method, transport, {
      ...shared,
      context,
    });
    this.#open.set(stream, {
      cancel: context.cancel,
      onStopping: () => stream.onStopping(),
      abort,
    });
    transport.open();
    stream.start(entry.handler);
    return stream;
  }

  /** Rejects new calls with SHUTTING_DOWN (not written), and notifies open streams. */
  drain(): void {
    this.#isDraining = true;
    for (const entry of this.#open.values()) entry.onStopping?.();
  }

  /** Resolves when no call is open, or after `ms`. */
  waitForIdle(ms: number): Promise<void> {
    if (this.#open.size === 0) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.#options.clock.after(ms, resolve);
      this.#idleWaiters.push(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /** Cancels all open calls with SHUTTING_DOWN. Their requests may have been applied. */
  cancelAll(): void {
    const error = shuttingDownError('maybe-written');
    for (const entry of this.#open.values()) entry.cancel(error);
  }

  #createContext(
    call: IncomingCall,
    transport: ServerTransport,
    { signal, cancel }: Pick<RpcCallContext, 'signal' | 'cancel'>,
    timeoutMs: number,
  ): RpcCallContext {
    const { headers, remote, listener, connectionClosed, certificateSubject } = call;
    return {
      headers,
      remote,
      listener,
      connectionClosed,
      certificateSubject,
      signal,
      cancel,
      timeoutMs,
      lane: transport.lane,
    };
  }

  #unaryTimeoutMs(call: IncomingCall): number {
    const maxMs = this.#options.maxUnaryTimeoutMs ?? limits.maxRpcUnaryTimeoutMs;
    return Math.max(0, Math.min(maxMs, call.timeoutMs ?? maxMs));
  }

  #onCallClosed(call: object, error: HighwaterError | undefined): void {
    const entry = this.#open.get(call);
    this.#open.delete(call);
    if (error !== undefined) entry?.abort.abort(error);
    if (this.#open.size > 0) return;
    const waiting = this.#idleWaiters;
    this.#idleWaiters = [];
    for (const resolve of waiting) resolve();
  }
}

/** Ends a call without running a handler. */
function rejectCall(transport: ServerTransport, error: HighwaterError): ServerTransportListener {
  transport.close(errorToStatus(error));
  return { onMessage() {}, onHalfClose() {}, onClose() {} };
}

function shuttingDownError(
  outcome: 'not-written' | 'maybe-written' = 'not-written',
): HighwaterError {
  return new HighwaterError('SHUTTING_DOWN', 'the server is shutting down', { outcome });
}

/** A method and its handler, with the message types erased. */
type MethodHandler =
  | {
      readonly kind: 'unary';
      readonly method: UnaryMethod<unknown, unknown>;
      readonly handler: UnaryHandler<unknown, unknown>;
    }
  | {
      readonly kind: 'stream';
      readonly method: StreamMethod<unknown, unknown>;
      readonly handler: StreamHandler<unknown, unknown>;
    };

/** A server's handlers by method path. */
export class HandlerTable implements RpcRegistry {
  readonly #handlers = new Map<string, MethodHandler>();

  unary<Request, Response>(
    method: UnaryMethod<Request, Response>,
    handler: UnaryHandler<Request, Response>,
  ): void {
    // The signature guarantees that the codecs match the handler, so erasing the types is safe.
    this.#add(method.path, { kind: 'unary', method, handler } as unknown as MethodHandler);
  }

  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handler: StreamHandler<Request, Response>,
  ): void {
    this.#add(method.path, { kind: 'stream', method, handler } as unknown as MethodHandler);
  }

  find(path: string): MethodHandler | undefined {
    return this.#handlers.get(path);
  }

  paths(): string[] {
    return [...this.#handlers.keys()];
  }

  /** The services with at least one handler, e.g. `highwater.v1.AdminService`. */
  services(): string[] {
    return [...new Set(this.paths().map((path) => path.split('/')[1] ?? ''))];
  }

  #add(path: string, entry: MethodHandler): void {
    invariant(/^\/[\w.]+\/\w+$/.test(path), `a method path is /package.Service/Method: ${path}`);
    invariant(!this.#handlers.has(path), `a method has one handler: ${path}`);
    this.#handlers.set(path, entry);
  }
}
