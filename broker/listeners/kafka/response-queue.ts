/**
 * The sending side of a Kafka connection: holds the requests in flight, and writes their responses in
 * request order, which is how clients match them.
 */

import { limits } from '../../../proto/model/limits/limits.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import type { BudgetAccount } from '../../../proto/runtime/memory-budget.ts';
import type { ByteSocket } from '../../../proto/runtime/socket.ts';
import type { Releasable } from './router.ts';

/** A request that has started, and whose response has not been passed to the socket. */
interface InFlightRequest {
  readonly isPipelined: boolean;
  readonly frameBytes: number;
  readonly heldBytes: number;
  response: Uint8Array[] | undefined;
  /** The memory charged for a response that could not be sent at once. */
  waitingBytes: number;
  /** Pooled buffers that the response refers to. */
  borrowed: readonly Releasable[] | undefined;
}

interface QueueEvents {
  /** The oldest requests have left the queue. `isClientReading` is false if other responses are unread. */
  onAnswered(isClientReading: boolean): void;
  onWritten(): void;
}

/** The approximate memory of a queued write, which dominates when responses are small. */
const writeOverheadBytes = 1024;
const resolved = Promise.resolve();
const noBuffers: readonly Releasable[] = [];

export class ResponseQueue {
  /** Undefined once the client has gone. */
  #socket: ByteSocket | undefined;
  readonly #memory: { readonly requests: BudgetAccount; readonly responses: BudgetAccount };
  readonly #events: QueueEvents;
  readonly #inFlight = new Queue<InFlightRequest>();
  #frameBytes = 0;

  constructor(
    socket: ByteSocket,
    memory: { requests: BudgetAccount; responses: BudgetAccount },
    events: QueueEvents,
  ) {
    this.#socket = socket;
    this.#memory = memory;
    this.#events = events;
  }

  get hasRequests(): boolean {
    return this.#inFlight.length > 0;
  }

  /** Whether every request has been answered, and the socket has written all responses. */
  get isEmpty(): boolean {
    return !this.hasRequests && this.#memory.responses.used === 0;
  }

  /** Whether all requests in flight, if any, are pipelined. */
  get isPipelined(): boolean {
    return this.#inFlight.at(0)?.isPipelined !== false;
  }

  /** False while too many requests are in flight, or the client reads too slowly. */
  get hasRoom(): boolean {
    return (
      this.#memory.responses.used <= limits.maxKafkaUnreadBytes &&
      this.#inFlight.length < limits.maxKafkaPipelinedRequests &&
      this.#frameBytes < limits.maxKafkaPipelinedBytes
    );
  }

  /** Adds a request that has started. Returns the function that takes its response. */
  add(frameBytes: number, decodedBytes: number, isPipelined: boolean) {
    const request: InFlightRequest = {
      isPipelined,
      frameBytes,
      // The log accounts for the bytes of a produce request.
      heldBytes: decodedBytes + (isPipelined ? 0 : frameBytes),
      response: undefined,
      waitingBytes: 0,
      borrowed: undefined,
    };
    this.#inFlight.push(request);
    this.#frameBytes += frameBytes;
    this.#memory.requests.charge(request.heldBytes);
    return (response: Uint8Array[]): void => {
      request.response = response;
      if (this.#inFlight.length <= 1) return this.#send();
      request.waitingBytes = memoryOf(response);
      this.#memory.responses.charge(request.waitingBytes);
      // Pipelined requests that complete together, as after a flush, share one write.
      void resolved.then(this.#send);
    };
  }

  releaseAfterResponse(buffers: readonly Releasable[]): void {
    const request = this.#inFlight.at(0);
    if (request !== undefined) request.borrowed = buffers;
  }

  /** Discards all further responses, because the client has gone. */
  disconnect(): void {
    this.#socket = undefined;
    this.#memory.responses.close();
  }

  close(): void {
    this.disconnect();
    this.#inFlight.clear();
    this.#memory.requests.close();
  }

  /** Sends the responses that no earlier request holds back. */
  readonly #send = (): void => {
    let first = this.#inFlight.at(0);
    if (first?.response === undefined) return;
    const { borrowed = noBuffers } = first;
    const chunks: Uint8Array[] = [];
    let bytes = 0;
    let chargedBytes = 0;
    for (; first?.response !== undefined; first = this.#inFlight.at(0)) {
      this.#inFlight.shift();
      this.#frameBytes -= first.frameBytes;
      this.#memory.requests.release(first.heldBytes);
      bytes += memoryOf(first.response);
      chargedBytes += first.waitingBytes;
      for (const chunk of first.response) chunks.push(chunk);
    }
    const unwrittenBytes = bytes === 0 || this.#write(chunks, bytes, borrowed) ? 0 : bytes;
    this.#memory.responses.charge(unwrittenBytes - chargedBytes);
    this.#events.onAnswered(this.#memory.responses.used === unwrittenBytes);
  };

  /** Returns true if the write has completed. Otherwise it releases `bytes` when it does. */
  #write(chunks: Uint8Array[], bytes: number, borrowed: readonly Releasable[]): boolean {
    const isWritten = this.#socket?.write(chunks, () => {
      releaseAll(borrowed);
      this.#memory.responses.release(bytes);
      this.#events.onWritten();
    });
    if (isWritten) releaseAll(borrowed);
    return isWritten === true;
  }
}

function releaseAll(buffers: readonly Releasable[]): void {
  for (const buffer of buffers) buffer.release();
}

function memoryOf(response: readonly Uint8Array[]): number {
  return response.length === 0 ? 0 : writeOverheadBytes + totalLength(response);
}
