/**
 * An HTTP/2 session that ends waits for its peer: to take what was written, and to close its own side. Where packets
 * are dropped that lasts as long as the kernel goes on trying, a quarter of an hour; where the peer stands still, for ever.
 */
import type { Clock } from '../../runtime/clock.ts';

/** What is used of a socket. */
export interface ClosingSocket {
  readonly destroyed: boolean;
  destroy(): unknown;
  once(event: 'close', listener: () => void): unknown;
}

/** How long a connection that is over may take to end in order. */
const lingerMs = 1_000;

/** Destroys the socket unless it closes by itself in a moment. */
export function linger(socket: ClosingSocket, clock: Clock): void {
  if (socket.destroyed) return;
  const timer = clock.after(lingerMs, () => socket.destroy());
  socket.once('close', () => timer.cancel());
}
