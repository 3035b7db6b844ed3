/** Plain byte connections on the client port, for a protocol that shares the port with gRPC. */
import type { MemoryBudget } from './memory-budget.ts';

export interface ByteSocket {
  /** The peer's address and port. Identifies the connection. */
  readonly remote: string;
  /** The named listener that accepted the connection. Undefined for the default one. */
  readonly listener?: string | undefined;
  /** The subject of the peer's verified certificate, if any. */
  readonly certificateSubject: string | undefined;
  /** Sends the chunks uncopied. Calls `onWritten` later, unless the connection closes first. */
  write(chunks: readonly Uint8Array[], onWritten: () => void): void;
  /** Stops or resumes reading. While it is stopped, TCP's flow control blocks the peer. */
  setPaused(isPaused: boolean): void;
  /** Closes the connection. Writes that have not completed may be lost. */
  close(): void;
}

export interface SocketHandlers {
  /** The receiver may keep `chunk`. */
  onBytes(chunk: Buffer): void;
  /** Called once, whichever side closed the connection. */
  onClose(): void;
}

/** What a connection shares with all others on its port, whatever their protocol. */
export interface PortResources {
  /** Memory of requests that are being received or served. Evicts its largest user when full. */
  readonly requestBudget: MemoryBudget;
  /** Memory of responses that clients have not read. Evicts its largest user when full. */
  readonly responseBudget: MemoryBudget;
  /** Runs `work` now, or later if clients have used up their time in this event-loop tick. */
  readonly schedule: (work: () => void) => void;
}

export interface SocketProtocol {
  accept(socket: ByteSocket, resources: PortResources): SocketHandlers;
  /** Gives requests in flight `graceMs` to finish, then closes all connections. */
  stop(graceMs: number): Promise<void>;
}
