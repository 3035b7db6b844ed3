import type { Principal } from '../../security/authenticator.ts';
import type { PendingWrites } from '../admission.ts';
import type { Quotas, Throttle } from '../quotas.ts';
import type { ClientStream, StreamSession } from '../request.ts';
import type { ProduceRequest, ProduceResponse } from './produce-request.ts';

export type ProduceCallback = (response: ProduceResponse) => void;
type Produce = (request: ProduceRequest, respond: ProduceCallback) => void;

/**
 * The stream pauses above this many unacknowledged bytes, and resumes at half of it. It bounds
 * memory, so it does not grow with distance: half of it is still 100 MB/s at 80 ms between nodes.
 */
const maxPendingBytes = 16 * 1024 * 1024;
/** The approximate heap overhead of one decoded object. */
const objectBytes = 128;
/** The approximate framing of one record in a batch, so that empty plain records are not free. */
const framingBytes = 8;

/**
 * Flow control for a stream of produce requests. The stream is paused while it has too many
 * unacknowledged bytes, while the node has too many pending batches, or while the client is over its
 * quota or not reading responses.
 *
 * The stream ends cleanly only after every accepted request has completed, and accepts none after
 * that. A producer can therefore treat requests without a response as not written.
 */
export class ProduceSession implements StreamSession<ProduceRequest> {
  /** Cleared on close, because pending writes can outlive the connection by minutes. */
  #stream: ClientStream<ProduceResponse> | undefined;
  readonly #pendingWrites: PendingWrites;
  readonly #produce: Produce;
  readonly #principal: Principal;
  readonly #throttle: Throttle;
  #pendingBytes = 0;
  #pendingRequests = 0;
  #canSend = true;
  #isPaused = false;
  #isEnding = false;

  constructor(
    stream: ClientStream<ProduceResponse>,
    { principal, pending }: { readonly principal: Principal; readonly pending: PendingWrites },
    quotas: Quotas,
    produce: Produce,
  ) {
    this.#stream = stream;
    this.#pendingWrites = pending;
    this.#produce = produce;
    this.#principal = principal;
    this.#throttle = quotas.produce.createThrottle(() => this.#awaitNextRequest());
    // Otherwise each new stream would get one request past the quota.
    this.#awaitNextRequest();
  }

  onRequest(request: ProduceRequest): void {
    if (this.#hasEnded) return;
    const bytes = estimateRequestBytes(request);
    // Read outside the callback, which would otherwise retain the request.
    const wantsResponse = request.acks !== 'none';
    this.#pendingBytes += bytes;
    this.#pendingRequests++;
    this.#produce(request, (response) => {
      this.#pendingBytes -= bytes;
      this.#pendingRequests--;
      if (wantsResponse || response.partitions.some(({ failure }) => failure !== undefined))
        this.#canSend = this.#stream?.send(response) ?? true;
      this.#updateFlow();
    });
    this.#awaitNextRequest();
  }

  onDrain(): void {
    this.#canSend = true;
    this.#updateFlow();
  }

  onEnd(): void {
    this.#isEnding = true;
    this.#updateFlow();
  }

  onStopping(): void {
    this.onEnd();
  }

  onClose(): void {
    this.#throttle.close();
    this.#stream?.end();
    this.#stream = undefined;
  }

  get #hasEnded(): boolean {
    return this.#isEnding && this.#pendingRequests === 0;
  }

  #awaitNextRequest(): void {
    if (this.#stream !== undefined) this.#throttle.tryPass(this.#principal);
    this.#updateFlow();
  }

  #updateFlow(): void {
    if (this.#stream === undefined) return;
    if (this.#hasEnded) return this.#stream.end();
    const isFull = this.#pendingBytes > (this.#isPaused ? maxPendingBytes / 2 : maxPendingBytes);
    const shouldPause =
      !this.#canSend || isFull || this.#pendingWrites.shouldPause || this.#throttle.isWaiting;
    if (shouldPause === this.#isPaused) return;
    this.#isPaused = shouldPause;
    if (shouldPause) this.#stream.pause();
    else this.#stream.resume();
  }
}

/** The memory that a decoded request retains. */
export function estimateRequestBytes(request: ProduceRequest): number {
  return requestBytes(request, objectBytes);
}

/** What a request counts towards its principal's produce quota. */
export function quotaBytes(request: ProduceRequest): number {
  return requestBytes(request, framingBytes);
}

/** The size of a request's records, plus `bytesPerObject` for each decoded object. */
function requestBytes({ partitions, payload }: ProduceRequest, bytesPerObject: number): number {
  let bytes = (payload?.length ?? 0) + bytesPerObject * (1 + partitions.length);
  for (const { data } of partitions) {
    if (!('records' in data)) continue;
    for (const { key, value, headers } of data.records) {
      bytes += bytesPerObject * (1 + headers.length) + (key?.length ?? 0) + (value?.length ?? 0);
      for (const header of headers) bytes += header.key.length + (header.value?.length ?? 0);
    }
  }
  return bytes;
}
