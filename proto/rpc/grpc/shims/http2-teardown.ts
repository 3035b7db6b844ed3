/** Safe ways to close HTTP/2 connections and streams, working around Node's http2 module. */

import { Writable } from 'node:stream';
import type { Clock } from '../../../runtime/clock.ts';

export interface ClosingSocket {
  readonly destroyed: boolean;
  destroy(): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** No call is left by then, so cutting short the goodbye of a distant peer loses nothing. */
const lingerMs = 1_000;

/**
 * Destroys the socket unless it closes within `lingerMs`. A closing HTTP/2 session waits for its
 * peer, which takes about 15 minutes if packets are dropped, and forever if the peer is frozen.
 */
export function linger(socket: ClosingSocket, clock: Clock): void {
  if (socket.destroyed) return;
  const timer = clock.after(lingerMs, () => socket.destroy());
  socket.once('close', () => timer.cancel());
}

/**
 * Deno 2.9 frees a session as soon as it is destroyed, even inside its parser, which then crashes the
 * process. A GOAWAY on an idle connection is enough. So destroy sessions from an immediate there.
 */
export function deferDestroyOnDeno(session: { destroy(...args: readonly unknown[]): void }): void {
  if (process.versions['deno'] === undefined) return;
  const destroy = session.destroy.bind(session);
  session.destroy = (...args) => void setImmediate(() => destroy(...args));
}

/**
 * Calls `reset`, which must close the stream, from an immediate.
 *
 * Microtasks run inside the callbacks of Node's HTTP/2 parser, and a reset makes Node send at once.
 * Inside the callback for a stream that the peer has reset, Node then sends empty frames until it
 * runs out of memory, or aborts. Version 26.15 still does.
 */
export function resetSoon(stream: object, reset: () => void): void {
  setImmediate(() => (stream instanceof Writable ? resetBeforeEnd(stream, reset) : reset()));
}

/** Node would send END_STREAM a tick before the reset, which looks like a complete request. */
function resetBeforeEnd(stream: Writable, reset: () => void): void {
  const end = stream.end.bind(stream);
  stream.end = () => stream;
  reset();
  stream.end = end;
  if (!stream.destroyed && !stream.writableEnded) stream.end();
}
