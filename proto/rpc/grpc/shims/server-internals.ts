/**
 * Access to the HTTP/2 servers, sessions and streams inside a grpc-js 1.14 server, for the controls
 * that it has no options for (see README.md).
 *
 * Private fields are feature-detected. If one is missing, the server logs a warning and runs with
 * the library's defaults.
 */
import type {
  Server,
  ServerInterceptingCall,
  ServerInterceptingCallInterface,
  ServerInterceptor,
} from '@grpc/grpc-js';
import { limits } from '../../../model/limits/limits.ts';
import type { Clock } from '../../../runtime/clock.ts';
import type { WindowSession } from '../receive-window.ts';
import { type ClosingSocket, deferDestroyOnDeno, linger } from './http2-teardown.ts';
import { dropOversizedTimeout } from './timeouts.ts';

/** The part of `Http2Session` that is used here. */
interface ServerSession extends WindowSession {
  readonly socket?:
    | {
        readonly bytesRead?: number;
        /** Returns the real socket, which the session otherwise hides behind a proxy. */
        once(event: 'close', listener: () => void): ClosingSocket;
      }
    | undefined;
  readonly state?: { readonly effectiveLocalWindowSize?: number } | undefined;
  readonly remoteSettings?: { readonly initialWindowSize?: number } | undefined;
  destroy(...given: readonly unknown[]): void;
  goaway(code?: number, lastStreamId?: number): void;
  once(event: 'goaway' | 'close', listener: () => void): unknown;
}

/** The part of `ServerHttp2Stream` that is used here. */
export interface ServerHttp2Stream {
  /** Undefined once the stream is destroyed. */
  readonly session?: Pick<ServerSession, 'destroy' | 'once' | 'remoteSettings'> | undefined;
  readonly destroyed: boolean;
  readonly closed: boolean;
  /** The peer reset the stream, or the connection broke, before this side ended. */
  readonly aborted: boolean;
  /** Bytes written but not yet sent. */
  readonly writableLength: number;
  /** Bytes received but not yet read. */
  readonly readableLength: number;
  /** The chunks of those bytes. */
  readonly readableBuffer?: { readonly length: number };
  push(chunk: Buffer | null): boolean;
  unshift(chunk: Buffer): void;
  isPaused(): boolean;
  close(code: number): void;
  destroy(): unknown;
  once(event: 'wantTrailers' | 'close', listener: () => void): unknown;
  on(event: 'data', listener: (chunk: Buffer) => void): unknown;
  listeners(event: 'data'): ((chunk: Buffer) => void)[];
  removeAllListeners(event: 'data'): unknown;
}

type StreamListener = (stream: ServerHttp2Stream, headers: Record<string, unknown>) => void;

interface Http2Server {
  on(event: 'session', listener: (session: ServerSession) => void): unknown;
  prependListener(event: 'stream', listener: StreamListener): unknown;
}

interface Internals {
  commonServerOptions?: { settings?: Record<string, unknown>; maxOutstandingPings?: number };
  http2Servers?: Map<Http2Server, unknown>;
}

/**
 * Creates an interceptor that takes over every call, bypassing the Node streams of grpc-js. For a
 * bidirectional method, grpc-js only ever calls `start` on the object that an interceptor returns.
 */
export function takeOverCalls(
  createTransport: (path: string, call: ServerInterceptingCallInterface) => { start(): void },
): ServerInterceptor {
  return (method, call) => createTransport(method.path, call) as unknown as ServerInterceptingCall;
}

/**
 * Registers a path for `takeOverCalls`: bidirectional, raw bytes, and a handler that never runs.
 */
export function registerRawMethod(server: Server, path: string): void {
  const identity = (bytes: Buffer): Buffer => bytes;
  server.register(path, () => {}, identity, identity, 'bidi');
}

/**
 * Sets the per-stream receive window. A server ignores `grpc-node.flow_control_window` and would
 * use 64 KiB. Call this before listening. Returns false if the private field is missing.
 */
export function setStreamWindow(server: Server, bytes: number): boolean {
  const { commonServerOptions } = server as unknown as Internals;
  if (typeof commonServerOptions !== 'object') return false;
  commonServerOptions.settings = { ...commonServerOptions.settings, initialWindowSize: bytes };
  // The acknowledgements of a window's pings wait behind its data: two a second, for up to a minute.
  commonServerOptions.maxOutstandingPings = 128;
  return true;
}

interface SessionHooks {
  readonly windowBytes: number;
  onSession(session: ServerSession): void;
  /** Called synchronously before grpc-js sees the stream. */
  onStream: StreamListener;
}

/**
 * Installs the hooks on a server that has a connection injector. Returns the names of any missing
 * private fields.
 */
export function hookSessions(server: Server, hooks: SessionHooks): string[] {
  const { http2Servers } = server as unknown as Internals;
  if (!(http2Servers instanceof Map) || http2Servers.size === 0) return ['http2Servers'];
  for (const http2Server of http2Servers.keys()) {
    http2Server.prependListener('stream', skipResponseIfClosed);
    http2Server.prependListener('stream', hooks.onStream);
    http2Server.prependListener('stream', (_stream, headers) => dropOversizedTimeout(headers));
    http2Server.on('session', (session) => {
      session.setLocalWindowSize?.(hooks.windowBytes);
      hooks.onSession(session);
    });
  }
  return [];
}

/**
 * Prevents a remotely triggered crash. A stream can be reset before its `stream` event fires.
 * grpc-js rejects an unknown path or content type without checking for that, and `respond` throws.
 */
function skipResponseIfClosed(stream: ServerHttp2Stream): void {
  if (stream.destroyed || stream.closed) Object.assign(stream, { respond: () => undefined });
}

/**
 * True for a Node client that has opened its own window wide. If the server did so too, the two
 * could deadlock (see `limits.maxRpcWindowBytes`). Other clients keep reading while they write.
 */
export function mayDeadlock(stream: ServerHttp2Stream, headers: Record<string, unknown>): boolean {
  return (
    (stream.session?.remoteSettings?.initialWindowSize ?? 0) > limits.rpcWindowBytes &&
    /grpc-node|connect-es/.test(String(headers['user-agent']))
  );
}

/** Tracks the open HTTP/2 sessions of a server and makes sure that their sockets get closed. */
export class SessionTracker {
  readonly #clock: Clock;
  readonly #open = new Set<ServerSession>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get openCount(): number {
    return this.#open.size;
  }

  /** The receive window of each open connection. */
  windows(): number[] {
    return [...this.#open].map((session) => session.state?.effectiveLocalWindowSize ?? 0);
  }

  /** Returns the session's socket, unless it has already closed. */
  add(session: ServerSession): object | undefined {
    const socket = session.socket?.once('close', () => this.#open.delete(session));
    if (socket === undefined) return undefined;
    this.#open.add(session);
    deferDestroyOnDeno(session);
    session.once('goaway', () => patchGoawayReply(session));
    // A keepalive timeout calls `destroy`, and no event reports that until the socket has closed.
    const destroy = session.destroy.bind(session);
    session.destroy = (...args) => {
      // Node calls this again for each stream of the session, but one linger timer is enough.
      session.destroy = destroy;
      destroy(...args);
      linger(socket, this.#clock);
    };
    return socket;
  }
}

const maxStreamId = 2 ** 31 - 1;

/** Asks a client to use a new connection for further calls. Those on their way are still served. */
export function askToLeave(session: ServerSession): void {
  if (!session.destroyed) session.goaway(0, maxStreamId);
}

/**
 * Prevents a remotely triggered crash, last seen in Node 26.15. It replies to a GOAWAY with its own, which
 * frees all later streams when it is sent. If such a stream arrives first, Node sends the reply
 * from inside the parser, which then writes to the freed stream. With the maximum stream ID, the
 * reply frees nothing, and Node still rejects new streams.
 */
function patchGoawayReply(session: ServerSession): void {
  const goaway = session.goaway.bind(session);
  session.goaway = (code) => goaway(code, maxStreamId);
}
