/**
 * The receiving side of a Kafka connection: splits its bytes into requests, and accounts for their
 * memory until they start.
 *
 * A request that is too large for the shared budget must reserve its memory. It can do so only once it is
 * the connection's oldest request, and keeps the reservation until it has its response.
 */
import { FrameReader } from '../../../proto/kafka/frame-reader.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { BudgetAccount } from '../../../proto/runtime/memory-budget.ts';
import type { PortResources } from '../../../proto/runtime/socket.ts';
import type { LargeRequest, LargeRequests } from './large-requests.ts';

export interface ReaderOptions extends Pick<PortResources, 'requestBudget' | 'slot'> {
  readonly largeRequests: LargeRequests;
}

interface ReaderEvents {
  /** A reservation was granted or has ended, so the connection may be able to continue. */
  onChange(): void;
  onError(error: HighwaterError): void;
}

/** A large request cannot reserve memory before this much of it has arrived. */
const minReservingBytes = 64 * 1024;

export class RequestReader {
  readonly #options: ReaderOptions;
  readonly #events: ReaderEvents;
  readonly #memory: BudgetAccount;
  readonly #frames = new FrameReader();
  #large: (LargeRequest & { isComplete: boolean }) | undefined;

  constructor(options: ReaderOptions, memory: BudgetAccount, events: ReaderEvents) {
    this.#options = options;
    this.#memory = memory;
    this.#events = events;
  }

  get isEmpty(): boolean {
    return this.#frames.isEmpty;
  }

  get isWaitingForMemory(): boolean {
    return this.#options.largeRequests.isWaiting(this.#large);
  }

  /** Whether the socket must not be read until a large request has its reservation. */
  get isBlocked(): boolean {
    return this.#needsReservation || this.isWaitingForMemory;
  }

  push(chunk: Buffer): void {
    this.#frames.push(chunk);
  }

  /** Returns the next request if it is complete. Throws as soon as it declares over `maxBytes`. */
  next(maxBytes: number): Buffer | undefined {
    const frame = this.#frames.next(maxBytes);
    if (frame !== undefined && this.#large !== undefined) this.#large.isComplete = true;
    return frame;
  }

  /**
   * Asks for a reservation if one is due, and accounts for the other bytes, including those of a complete
   * request that has not started. `isOldest` says that no earlier request is in flight.
   */
  updateMemory(waitingBytes: number, isOldest: boolean): void {
    if (isOldest && this.#needsReservation) this.#reserve();
    const isReserved = isOldest && this.#options.largeRequests.isGranted(this.#large);
    this.#memory.set(this.#frames.memoryBytes + (isReserved ? 0 : waitingBytes));
  }

  releaseReservation(): void {
    const large = this.#large;
    this.#large = undefined;
    if (large !== undefined) this.#options.largeRequests.release(large);
  }

  close(): void {
    this.#frames.clear();
    this.releaseReservation();
    this.#memory.close();
  }

  /**
   * Whether the incomplete frame must ask for a reservation before more of it is read. It starts in
   * the shared budget while that has room, so that a sender that stalls early holds up nobody.
   */
  get #needsReservation(): boolean {
    if (this.#frames.declaredBytes <= limits.maxRpcMessageBytes) return false;
    if (this.#large?.isComplete === false) return false;
    const { used, limit } = this.#options.requestBudget;
    const allowance = used < limit / 4 ? limits.maxRpcMessageBytes / 4 : minReservingBytes;
    return this.#frames.receivedBytes >= allowance;
  }

  #reserve(): void {
    const bytes = this.#frames.declaredBytes;
    const large = {
      principal: this.#options.slot.name,
      bytes,
      isComplete: false,
      receivedBytes: (): number => (large.isComplete ? bytes : this.#frames.receivedBytes),
      onGranted: (): void => {
        if (!large.isComplete) this.#frames.preallocate();
        this.#events.onChange();
      },
      onRevoked: (): void => {
        // From here on, the shared budget or the produce path accounts for a complete request.
        if (large.isComplete) return this.#events.onChange();
        const message = `the client was too slow to send a request of ${bytes} bytes while others waited for memory; send smaller requests`;
        this.#events.onError(new HighwaterError('DEADLINE_EXCEEDED', message));
      },
    };
    this.#large = large;
    this.#options.largeRequests.reserve(large);
  }
}
