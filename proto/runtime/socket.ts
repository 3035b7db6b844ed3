/** Plain byte connections on the client port, for a protocol that shares the port with gRPC. */

import { HighwaterError } from '../model/errors.ts';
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

/** A connection's place among those that its port allows. Unless it is claimed, it is soon closed. */
export interface ConnectionSlot {
  /** The principal that holds the slot, or empty. */
  readonly name: string;
  /** Call this when a client has signed in. Returns false if the port has no room for its principal. */
  claim(principal: string): boolean;
}

/** Like `slot.claim`, but throws OVERLOADED. */
export function claimSlot(slot: ConnectionSlot, principal: string): void {
  if (slot.claim(principal)) return;
  throw new HighwaterError(
    'OVERLOADED',
    `this listener has reached its limit on connections, in total or from this address, and principal "${principal}" already has its share; close some`,
    { outcome: 'not-written' },
  );
}

/** The principal that is charged for the event-loop time of a request. */
export interface Payer {
  readonly name: string;
  /** Whether it may do everything anyway, so that flood protection would not protect the node. */
  readonly isTrusted: boolean;
  /** The time until it is within its quota again. Undefined if it has none. */
  delayMs(): number | undefined;
  charge(usedMs: number, nowMs: number): void;
  onDelayed(waitedMs: number): void;
}

/** Runs one connection's work now, or when it is its turn. `payer` is undefined before sign-in. */
export interface ConnectionScheduler {
  /** Starts a request that holds `bytes` of memory. If it must wait, returns a function that drops it. */
  start(payer: Payer | undefined, bytes: number, work: () => void): (() => void) | undefined;
  /** Continues a request. It may hold something that others wait for, so no quota delays it. */
  resume(payer: Payer | undefined, work: () => void): void;
  /** Charges the rest of the current callback, for work that cannot be deferred. */
  charge(payer: Payer | undefined): void;
}

/** What a connection shares with all others on its port, whatever their protocol. */
export interface PortResources {
  /** Memory of requests that are being received or served. Evicts its largest user when full. */
  readonly requestBudget: MemoryBudget;
  /** Memory of responses that clients have not read. Evicts its largest user when full. */
  readonly responseBudget: MemoryBudget;
  readonly scheduler: ConnectionScheduler;
  readonly slot: ConnectionSlot;
}

export interface SocketProtocol {
  accept(socket: ByteSocket, resources: PortResources): SocketHandlers;
  /** Gives requests in flight `graceMs` to finish, then closes all connections. */
  stop(graceMs: number): Promise<void>;
}
