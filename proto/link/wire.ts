/**
 * The transport below a peer link. A wire is an ordered byte connection: TCP, TLS, in-process or
 * simulated. The handshake, framing and flow control above it are the same for all of them.
 *
 * No handler is called after `onClose`, `end` or `destroy`.
 */
import type { PeerAddress } from '../runtime/link.ts';

/**
 * Why a wire closed, other than by a local request:
 * - `refused`: nothing listens at the address.
 * - `unreachable`: the host did not respond.
 * - `closed`: an open connection ended.
 * - `mismatch`: TLS authentication failed.
 */
export type WireCloseReason = 'refused' | 'unreachable' | 'closed' | 'mismatch';

export interface WireHandlers {
  /** An outbound wire has connected. Not called for inbound wires. */
  onOpen(): void;
  /** The chunk is valid only during the call. Copy any bytes that must be kept. */
  onBytes(chunk: Buffer): void;
  /** Optionally returns a buffer to read the next bytes into, which avoids a copy. */
  space(): Buffer | undefined;
  /** `count` bytes were read into the buffer last returned by `space`. */
  onFilled(count: number): void;
  /** `detail` is for the log. */
  onClose(reason: WireCloseReason, detail?: string): void;
}

export interface Wire {
  /** The remote address, for logging only. */
  readonly remote: string;
  /** Writes the parts together. Returns true if the OS took them all, and else calls `written` when it has. */
  write(parts: readonly Uint8Array[], written: () => void): boolean;
  /** Reports a completed handshake. Without one, the listener soon closes an inbound wire. */
  onIdentified?(peer: string): void;
  /** Flushes pending writes, then closes. */
  end(): void;
  /** Closes immediately. Pending writes may be lost. */
  destroy(): void;
}

export interface WireListener {
  readonly port: number;
  /** Stops listening and aborts unfinished TLS handshakes. Established wires stay open. */
  close(): Promise<void>;
}

export interface WireNetwork {
  listen(host: string, port: number, accept: (wire: Wire) => WireHandlers): Promise<WireListener>;
  /** Never calls a handler before it returns. */
  dial(to: PeerAddress, handlers: WireHandlers): Wire;
}
