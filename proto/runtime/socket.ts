/** Plain byte connections on the client port, for a protocol that shares the port with gRPC. */

import { HighwaterError } from '../model/errors.ts';
import type { MemoryBudget } from './memory-budget.ts';
import type { OpenLane } from './scheduler.ts';

export interface ByteSocket {
  /** The peer's address and port. Identifies the connection. */
  readonly remote: string;
  /** The named listener that accepted the connection. Undefined for the default one. */
  readonly listener?: string | undefined;
  /** The subject of the peer's verified certificate, if any. */
  readonly certificateSubject: string | undefined;
  /**
   * Sends the chunks uncopied. Returns true if they have been written already. Otherwise it calls
   * `onWritten` later, unless the connection closes first.
   */
  write(chunks: readonly Uint8Array[], onWritten: () => void): boolean;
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
  /**
   * Call this when a client has signed in. Returns false if the port has no room for its principal. That
   * counts as a refusal, unless the client is served anyway.
   */
  claim(principal: string, need?: 'optional'): boolean;
}

/** Like `slot.claim`, but throws OVERLOADED. */
export function claimSlot(slot: ConnectionSlot, principal: string): void {
  if (slot.claim(principal)) return;
  throw new HighwaterError(
    'OVERLOADED',
    `this listener has reached its limit on connections, in total or from this address, and principal "${principal}" already has its share; close some, or raise max-connections or max-connections-per-address`,
    { outcome: 'not-written' },
  );
}

/** What a connection shares with all others on its port, whatever their protocol. */
export interface PortResources {
  /** Memory of requests that are being received or served. Evicts its largest user when full. */
  readonly requestBudget: MemoryBudget;
  /** Memory of responses that clients have not read. Evicts its largest user when full. */
  readonly responseBudget: MemoryBudget;
  readonly openLane: OpenLane;
  readonly slot: ConnectionSlot;
}

export interface SocketProtocol {
  accept(socket: ByteSocket, resources: PortResources): SocketHandlers;
  /** Gives requests in flight `graceMs` to finish, then closes all connections. */
  stop(graceMs: number): Promise<void>;
}
