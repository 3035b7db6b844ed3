import type { HighwaterError } from '../model/errors.ts';
import type { LimitUsage } from '../model/limits/limit-usage.ts';
import type { Lane } from './scheduler.ts';
import type { SocketProtocol } from './socket.ts';

/**
 * Remote calls between clients and brokers. Production uses gRPC (proto/rpc); tests also use a
 * simulated network with the same codecs. Users of these interfaces cannot tell the two apart.
 *
 * When a handler throws a `HighwaterError`, the client receives one with the same code and details.
 */

export interface RpcCodec<Message> {
  /** May return parts instead of one buffer, so that a payload is framed without a copy. */
  encode(message: Message): RpcBytes;
  /** Throws on anything malformed. Byte fields are views of `bytes`, not copies. */
  decode(bytes: Buffer): Message;
}

/** An encoded message as a list of buffers. They are not copied and must not change until sent. */
export type RpcBytes = readonly Uint8Array[];

export interface UnaryMethod<Request, Response> {
  readonly kind: 'unary';
  /** `/highwater.v1.AdminService/CreateTopic` */
  readonly path: string;
  readonly request: RpcCodec<Request>;
  readonly response: RpcCodec<Response>;
}

/** A long-lived bidirectional stream. */
export interface StreamMethod<Request, Response> {
  readonly kind: 'stream';
  readonly path: string;
  readonly request: RpcCodec<Request>;
  readonly response: RpcCodec<Response>;
}

/** Headers of a call: lower-case keys, printable ASCII values. Carries the bearer token. */
export type RpcHeaders = Readonly<Record<string, string>>;

export interface CallOptions {
  /** Required, so that no call can hang forever. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
  readonly headers?: RpcHeaders;
}

/** One connection to one address, re-established when needed. */
export interface RpcChannel {
  readonly address: string;
  unary<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: CallOptions,
  ): Promise<Response>;
  /** Opens a stream. Handlers are called in order, never re-entrantly from `send`. */
  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handlers: RpcStreamHandlers<Response>,
    options?: { readonly headers?: RpcHeaders },
  ): RpcStream<Request>;
  /** The bytes that the current connection has received, including handshakes and partial messages. */
  receivedBytes(): number;
  /** Fails all open calls with CLOSED, without hanging on an unresponsive server. */
  close(): Promise<void>;
}

export interface RpcStreamHandlers<Incoming> {
  onMessage(message: Incoming): void;
  /**
   * Server only: the client has half-closed the stream. Without this handler, the server ends its
   * side too, after sending what is queued.
   */
  onEnd?(): void;
  /**
   * Server only: shutdown has begun. A stream that stays open delays it by the whole grace period.
   */
  onStopping?(): void;
  /** The send buffer has drained after `send` returned false. */
  onDrain?(): void;
  /** Called exactly once, last. `error` is undefined if the stream ended normally. */
  onClose(error: HighwaterError | undefined): void;
}

/** One side of an open stream. */
export interface RpcStream<Outgoing> {
  /**
   * Queues a message. Returns false when the send buffer is full: the message is still accepted,
   * but the caller should wait for `onDrain`. Does nothing on a closed stream.
   *
   * `sent` is called once the message's buffers can be reused, and never if the stream ends first.
   */
  send(message: Outgoing, sent?: () => void): boolean;
  /** Stops delivering messages. The flow-control window fills up and blocks the peer. */
  pause(): void;
  resume(): void;
  /** Half-closes the stream on a client. On a server, ends the whole stream with status OK. */
  end(): void;
  /** Aborts both directions. On a server, `error` becomes the status that the client receives. */
  cancel(error?: HighwaterError): void;
}

/** Per-call information for a server handler. */
export interface RpcCallContext {
  readonly headers: RpcHeaders;
  /** The client's address and port. Identifies the connection; never use it for authorization. */
  readonly remote: string;
  /** The named listener that accepted the connection. Undefined for the default one. */
  readonly listener?: string | undefined;
  /** The same signal for all calls on a connection. Absent on the simulated network. */
  readonly connectionClosed?: AbortSignal | undefined;
  /** Subject of a verified client certificate, if any. */
  readonly certificateSubject: string | undefined;
  /** Aborts when the client disconnects or cancels, or when the deadline passes. */
  readonly signal: AbortSignal;
  /** Ends the call with this error, without waiting for its handler, and aborts `signal`. */
  readonly cancel: (error: HighwaterError) => void;
  /** Milliseconds from the start of the call until the client's or the server's deadline. */
  readonly timeoutMs: number;
  /** The caller's share of the event loop (rule fair-event-loop). */
  readonly lane: Lane;
}

export type UnaryHandler<Request, Response> = (
  request: Request,
  context: RpcCallContext,
) => Promise<Response>;

/** Called once per opened stream; returns the handlers for what the caller sends. */
export type StreamHandler<Request, Response> = (
  stream: RpcStream<Response>,
  context: RpcCallContext,
) => RpcStreamHandlers<Request>;

/** Collects handlers; the composition root binds it to an address. */
export interface RpcRegistry {
  unary<Request, Response>(
    method: UnaryMethod<Request, Response>,
    handler: UnaryHandler<Request, Response>,
  ): void;
  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handler: StreamHandler<Request, Response>,
  ): void;
}

export interface RpcServer extends RpcRegistry {
  /** Serves `protocol` to the connections on this server's port that do not speak gRPC. */
  sharePort(protocol: SocketProtocol): void;
  /** Resolves to the bound port. Register all handlers first, then call this once per listener. */
  listen(host: string, port: number, listener?: string): Promise<number>;
  /** Absent on a server that limits neither connections nor calls. */
  limitUsage?(): LimitUsage[];
  /** Rejects new calls, gives open ones `graceMs` to finish, then cancels them. */
  stop(graceMs: number): Promise<void>;
}

/**
 * Opens channels. Each `purpose` gets its own connection, so bulk data flows only one way on each.
 */
export interface RpcConnector {
  connect(address: string, purpose: string): RpcChannel;
}

/** A method's name in metrics: `AdminService/CreateTopic` for `/highwater.v1.AdminService/CreateTopic`. */
export function methodLabel({ path }: { readonly path: string }): string {
  return path.slice(path.lastIndexOf('.') + 1);
}
