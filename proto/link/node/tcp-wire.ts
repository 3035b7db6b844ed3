/** Adapts a TCP or TLS socket to `Wire` and maps socket errors to close reasons. */
import type { OnReadOpts, Socket } from 'node:net';
import type { Clock } from '../../runtime/clock.ts';
import { slotOf } from '../../runtime/node/connection-limits.ts';
import { writeChunks } from '../../runtime/node/node-socket.ts';
import type { Wire, WireCloseReason, WireHandlers } from '../wire.ts';

/** Read size when no large payload is being filled. */
const scratchBytes = 64 * 1024;
/** Read size right after a large payload. Another is likely, so a small read minimizes copying. */
const shortScratchBytes = 16 * 1024;
/** How long a closing socket may take to hand its writes to the kernel, which goes on sending them. */
const lingerMs = 1_000;

export class TcpWire implements Wire {
  readonly remote: string;
  readonly #socket: Socket;
  readonly #clock: Clock;
  #handlers: WireHandlers | undefined;
  #isOpen: boolean;
  /** A failed dial has one error for each address of the host. */
  #errors: readonly NodeJS.ErrnoException[] = [];

  constructor(
    socket: Socket,
    clock: Clock,
    state: { readonly remote: string; readonly isOpen: boolean },
  ) {
    this.#socket = socket;
    this.#clock = clock;
    this.remote = state.remote;
    this.#isOpen = state.isOpen;
  }

  setHandlers(handlers: WireHandlers): void {
    this.#handlers = handlers;
    const socket = this.#socket;
    socket.on('error', (error) => {
      this.#errors = error instanceof AggregateError ? error.errors : [error];
    });
    socket.on('close', () => this.#onSocketClosed());
  }

  /** Starts reading through `data` events, which allocate a buffer per read. */
  readChunks(): void {
    this.#socket.on('data', (chunk: Buffer) => this.#handlers?.onBytes(chunk));
  }

  space(): Buffer | undefined {
    return this.#handlers?.space();
  }

  filled(count: number): void {
    this.#handlers?.onFilled(count);
  }

  deliver(chunk: Buffer): void {
    this.#handlers?.onBytes(chunk);
  }

  /** Called once the outbound socket has connected and completed any TLS handshake. */
  opened(): void {
    this.#isOpen = true;
    this.#handlers?.onOpen();
  }

  onIdentified(peer: string): void {
    slotOf(this.#socket)?.claim(peer);
  }

  write(parts: readonly Uint8Array[], written: () => void): boolean {
    return writeChunks(this.#socket, parts, written);
  }

  end(): void {
    this.#handlers = undefined;
    this.#socket.destroySoon();
    const timer = this.#clock.after(lingerMs, () => this.#socket.destroy());
    this.#socket.once('close', () => timer.cancel());
  }

  destroy(): void {
    this.#handlers = undefined;
    this.#socket.destroy();
  }

  #onSocketClosed(): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    const detail = this.#errors.map(({ message }) => message).join('; ');
    handlers?.onClose(this.#closeReason(), detail === '' ? undefined : detail);
  }

  #closeReason(): WireCloseReason {
    if (this.#isOpen) return 'closed';
    const [reason = 'unreachable', ...others] = this.#errors.map(classifyDialError);
    // `refused` implies that the process is down, so report it only if all addresses agree.
    return others.every((other) => other === reason) ? reason : 'unreachable';
  }
}

function classifyDialError({ code = '', syscall }: NodeJS.ErrnoException): WireCloseReason {
  if (code === 'ECONNREFUSED') return 'refused';
  if (code === 'ECONNRESET') return 'closed';
  return syscall === 'getaddrinfo' || unreachableCodes.has(code) ? 'unreachable' : 'mismatch';
}

/**
 * Reads into a reused scratch buffer, or directly into a large payload's final buffer. Node
 * supports this only for outbound plaintext sockets, so bulk data is best received by the dialling
 * side, as followers do.
 */
export function readDirectly(getWire: () => TcpWire | undefined): OnReadOpts {
  const scratch = Buffer.allocUnsafeSlow(scratchBytes);
  const shortScratch = scratch.subarray(0, shortScratchBytes);
  let current = scratch;
  let direct: Buffer | undefined;
  return {
    buffer: () => {
      const wasDirect = direct !== undefined;
      direct = getWire()?.space();
      current = wasDirect ? shortScratch : scratch;
      return direct ?? current;
    },
    callback: (count) => {
      if (direct === undefined) getWire()?.deliver(current.subarray(0, count));
      else getWire()?.filled(count);
      return true;
    },
  };
}

/** Connect errors that mean the peer was not reached. Other errors are attributed to TLS. */
const unreachableCodes = new Set([
  '',
  'ETIMEDOUT',
  'EHOSTUNREACH',
  'EHOSTDOWN',
  'ENETUNREACH',
  'ENETDOWN',
  'EADDRNOTAVAIL',
  'EINVAL',
  'EPERM',
  'EACCES',
  'EMFILE',
  'ENFILE',
  'EPIPE',
]);
