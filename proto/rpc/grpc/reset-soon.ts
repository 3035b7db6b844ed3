/**
 * The reset of an HTTP/2 stream, at a moment and in an order that are safe.
 *
 * Promises and ticks run within the callbacks of Node's HTTP/2 parser, and a reset makes Node send there and then.
 * Within the callback for a stream that the peer has reset, it sends empty frames for that one until memory is used
 * up (Node 20.20); it may also abort the process. So a reset comes from the event loop.
 */
import { Writable } from 'node:stream';

/** Calls `reset`, which closes the stream, in an immediate. */
export function resetSoon(stream: object, reset: () => void): void {
  setImmediate(() => (stream instanceof Writable ? endAfter(stream, reset) : reset()));
}

/** Node would send the end of the stream a turn before its reset: to a server that is a complete request. */
function endAfter(stream: Writable, reset: () => void): void {
  const end = stream.end.bind(stream);
  stream.end = () => stream;
  reset();
  stream.end = end;
  if (!stream.destroyed && !stream.writableEnded) stream.end();
}
