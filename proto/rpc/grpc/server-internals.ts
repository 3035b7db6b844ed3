/**
 * The places where a grpc-js server has no public option for what Highwater needs (grpc-js 1.14).
 *
 * - Window: a server ignores `grpc-node.flow_control_window`; without this its receiving side is held
 *   to 64 KiB per connection. The stream window is a setting that must be given before it listens, the
 *   connection window is set on each session.
 * - Number of connections, who they are from, and why a certificate was refused.
 * - The HTTP/2 stream of a call: to reset it, to count what it has received, and to inflate that.
 * - The timeout of a call, where it is longer than the library can keep.
 *
 * Everything is feature-detected: a grpc-js without these fields works, with the library's defaults,
 * and `missing` says what was not found. Tests assert that nothing is missing.
 */
import type { Server } from '@grpc/grpc-js';
import type { Listener } from '../../runtime/node/connection-limits.ts';
import type { ClosingSocket } from './linger.ts';
import type { Handshakes } from './refused-certificates.ts';
import { dropFarTimeout } from './timeouts.ts';

/** What is used of an HTTP/2 session. */
export interface ServerSession {
  readonly socket?:
    | {
        readonly encrypted?: boolean;
        resetAndDestroy?(): unknown;
        /** Returns the socket itself, which a session does not show otherwise. */
        once(event: 'close', listener: () => void): ClosingSocket;
      }
    | undefined;
  readonly state?: { readonly effectiveLocalWindowSize?: number } | undefined;
  setLocalWindowSize?(bytes: number): void;
  destroy(...given: readonly unknown[]): void;
  goaway(code?: number, lastStreamId?: number): void;
  once(event: 'goaway', listener: () => void): unknown;
}

/** What is used of an HTTP/2 stream of a server. */
export interface ServerHttp2Stream {
  /** Its connection; undefined once it is destroyed. */
  readonly session?: Pick<ServerSession, 'destroy'> | undefined;
  readonly destroyed: boolean;
  readonly closed: boolean;
  /** Its peer reset it, or its connection broke, before this side had ended. */
  readonly aborted: boolean;
  /** Bytes that were written and have not left. */
  readonly writableLength: number;
  close(code: number): void;
  once(event: 'wantTrailers' | 'close', listener: () => void): unknown;
  on(event: 'data', listener: (chunk: Buffer) => void): unknown;
}

type StreamListener = (stream: ServerHttp2Stream, headers: Record<string, unknown>) => void;

type Http2Server = Listener &
  Handshakes & {
    on(event: 'session', listener: (session: ServerSession) => void): unknown;
    prependListener(event: 'stream', listener: StreamListener): unknown;
  };

interface Internals {
  commonServerOptions?: { settings?: Record<string, unknown> };
  http2Servers?: Map<Http2Server, unknown>;
}

/** Sets the window of each stream. Before the server listens. False if there is no such place. */
export function setStreamWindow(server: Server, bytes: number): boolean {
  const { commonServerOptions } = server as unknown as Internals;
  if (typeof commonServerOptions !== 'object') return false;
  commonServerOptions.settings = { ...commonServerOptions.settings, initialWindowSize: bytes };
  return true;
}

export interface SessionHooks {
  onServer(server: Listener & Handshakes): void;
  readonly windowBytes: number;
  onSession(session: ServerSession): void;
  /** Called before grpc-js sees the stream, in the same turn. */
  onStream: StreamListener;
}

/** Installs the hooks on a server that listens. Returns what could not be done. */
export function hookSessions(server: Server, hooks: SessionHooks): string[] {
  const { http2Servers } = server as unknown as Internals;
  if (!(http2Servers instanceof Map) || http2Servers.size === 0) return ['http2Servers'];
  for (const http2Server of http2Servers.keys()) {
    hooks.onServer(http2Server);
    http2Server.prependListener('stream', hooks.onStream);
    http2Server.prependListener('stream', (_stream, headers) => dropFarTimeout(headers));
    http2Server.on('session', (session) => {
      session.setLocalWindowSize?.(hooks.windowBytes);
      hooks.onSession(session);
    });
  }
  return [];
}
