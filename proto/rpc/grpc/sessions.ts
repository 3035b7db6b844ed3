import type { Clock } from '../../runtime/clock.ts';
import { linger } from './linger.ts';
import type { ServerSession } from './server-internals.ts';

/** The open connections of a server. */
export class Sessions {
  readonly #clock: Clock;
  readonly #open = new Set<ServerSession>();

  #isRefusing = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get openCount(): number {
    return this.#open.size;
  }

  /** Receive windows of the open connections, for tests of the window. */
  windows(): number[] {
    return [...this.#open].map((session) => session.state?.effectiveLocalWindowSize ?? 0);
  }

  /** Destroys every connection and each that comes, until it is told false. */
  refuse(isRefusing: boolean): void {
    this.#isRefusing = isRefusing;
    if (isRefusing) for (const session of [...this.#open]) reset(session);
  }

  opened(session: ServerSession): void {
    if (this.#isRefusing) return reset(session);
    const socket = session.socket?.once('close', () => this.#open.delete(session));
    if (socket === undefined) return;
    this.#open.add(session);
    session.once('goaway', () => spareLaterStreams(session));
    // So the keepalive ends a session, and no event tells of it before the socket has closed.
    const destroy = session.destroy.bind(session);
    session.destroy = (...given) => {
      // Node says it again for each stream that ended with the session: one wait for the socket is enough.
      session.destroy = destroy;
      destroy(...given);
      linger(socket, this.#clock);
    };
  }
}

/** As a machine that is cut off: an orderly end of the session would tell its calls that they are over. */
function reset(session: ServerSession): void {
  const { socket } = session;
  // A socket of TLS cannot be reset, and throws.
  if (socket?.encrypted !== true) socket?.resetAndDestroy?.();
  session.destroy();
}

const streamIdMax = 2 ** 31 - 1;

/**
 * Node answers a GOAWAY with its own, which ends every later stream as it leaves. If one begins before that, Node
 * sends it from within the parser, which then writes to the stream that was freed (Node 20.20): anybody could abort
 * the process. So this one ends no stream; Node refuses them all the same.
 */
function spareLaterStreams(session: ServerSession): void {
  const goaway = session.goaway.bind(session);
  session.goaway = (code) => goaway(code, streamIdMax);
}
