import type { Clock } from '../../../runtime/clock.ts';
import type { WindowSession } from '../receive-window.ts';

/**
 * Lets any received bytes answer a keepalive ping. On a thin link the acknowledgement waits behind
 * data, and grpc-js would close a connection that is merely busy. This applies to every later caller
 * of `ping`, so create the session's `ReceiveWindow` first.
 */
export function answerPingsWithData(session: WindowSession, clock: Clock, timeoutMs: number): void {
  const ping = session.ping?.bind(session);
  if (ping === undefined) return;
  const bytesRead = (): number => (session.destroyed ? 0 : (session.socket?.bytesRead ?? 0));
  session.ping = (done) => {
    const before = bytesRead();
    let isAnswered = false;
    const timer = clock.after(0.8 * timeoutMs, () => {
      isAnswered = bytesRead() > before;
      if (isAnswered) done(null);
    });
    return ping((error) => {
      timer.cancel();
      if (!isAnswered) done(error);
    });
  };
}
