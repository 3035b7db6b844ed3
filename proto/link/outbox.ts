/**
 * Schedules the writes of one peer link. The frames queued in an event-loop tick are batched:
 * link-level frames first, then one frame per stream round-robin. A bulk stream therefore delays
 * the others only by the data already handed to the socket.
 *
 * - About 2 MiB at most is pending in the socket.
 * - The link fails if the total backlog exceeds the link buffer limit.
 * - Payload parts of 1 KiB or more are never copied. Adjacent smaller parts are coalesced.
 */

import { limits } from '../model/limits/limits.ts';
import { totalLength } from '../model/primitives/buffer-retention.ts';
import type { Clock } from '../runtime/clock.ts';
import { oncePerTick, outputStages } from '../runtime/tick.ts';
import { type CreditGrant, encodeCredit } from './frame.ts';
import type { LinkStreamEnd, OutgoingFrame } from './link-stream.ts';
import type { LinkEcho } from './round-trips.ts';
import type { Wire } from './wire.ts';

const targetBatchBytes = 1024 * 1024;
const coalesceBelowBytes = 1024;
const noParts: readonly Uint8Array[] = [];

export class Outbox {
  readonly #clock: Clock;
  readonly #echo: LinkEcho;
  readonly #onOverflow: () => void;
  #wire: Wire | undefined;
  #isStopped = false;
  readonly #scheduleFlush: () => void;
  /** Encoded open and heartbeat frames, which bypass the stream queues. */
  #linkFrames: Buffer[] = [];
  /** Streams with a sendable frame, in round-robin order. */
  readonly #ready = new Set<LinkStreamEnd>();
  readonly #owingCredit = new Set<LinkStreamEnd>();
  /** Bytes in the queues of all streams. */
  #queuedBytes = 0;
  /** Bytes in socket writes that have not completed. */
  #unsentBytes = 0;
  #writtenAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, echo: LinkEcho, onOverflow: () => void) {
    this.#clock = clock;
    this.#echo = echo;
    this.#onOverflow = onOverflow;
    this.#scheduleFlush = oncePerTick(outputStages(clock), () => this.#flush());
  }

  /** Time of the last write. Any write serves as a heartbeat. */
  get writtenAtMs(): number {
    return this.#writtenAtMs;
  }

  /** Number of locally closed streams whose close frame is still queued. */
  get closingStreams(): number {
    return [...this.#ready].filter(({ isClosed }) => isClosed).length;
  }

  start(wire: Wire): void {
    this.#wire = wire;
    this.#scheduleFlush();
  }

  stop(): void {
    this.#isStopped = true;
    this.#wire = undefined;
    this.#linkFrames = [];
    this.#ready.clear();
    this.#owingCredit.clear();
  }

  sendLinkFrame(frame: Buffer): void {
    if (this.#isStopped) return;
    this.#linkFrames.push(frame);
    this.#scheduleFlush();
  }

  frameQueued(stream: LinkStreamEnd, bytes: number): void {
    this.#queuedBytes += bytes;
    this.wake(stream);
    if (this.#queuedBytes + this.#unsentBytes > limits.maxLinkBufferBytes) this.#onOverflow();
  }

  /** Schedules a flush if the stream has a sendable frame. */
  wake(stream: LinkStreamEnd): void {
    if (this.#isStopped || !stream.isReady) return;
    this.#ready.add(stream);
    this.#scheduleFlush();
  }

  creditDue(stream: LinkStreamEnd): void {
    if (this.#isStopped) return;
    this.#owingCredit.add(stream);
    this.#scheduleFlush();
  }

  /** Cancels the pending credit grant of a stream that no longer receives. */
  dropCredit(stream: LinkStreamEnd): void {
    this.#owingCredit.delete(stream);
  }

  /** Removes a stream and subtracts its queued bytes from the backlog. */
  remove(stream: LinkStreamEnd): void {
    this.#queuedBytes -= stream.queuedBytes;
    this.#ready.delete(stream);
    this.#owingCredit.delete(stream);
  }

  get #hasOutput(): boolean {
    return this.#ready.size + this.#linkFrames.length + this.#owingCredit.size > 0;
  }

  #flush(): void {
    while (this.#wire !== undefined && this.#unsentBytes < targetBatchBytes && this.#hasOutput) {
      const sent: (() => void)[] = [];
      const batch = this.#takeBatch(sent);
      // An `onDrain` handler may have ended the link.
      if (batch.length === 0 || this.#isStopped) return;
      const bytes = totalLength(batch);
      this.#unsentBytes += bytes;
      this.#writtenAtMs = this.#clock.now();
      const isWritten = this.#wire.write(batch, () => {
        this.#onWritten(bytes, sent);
        this.#flush();
      });
      if (isWritten) this.#onWritten(bytes, sent);
    }
  }

  #onWritten(bytes: number, sent: readonly (() => void)[]): void {
    this.#unsentBytes -= bytes;
    for (const callback of sent) callback();
  }

  /** Takes frames until the target size is reached, and collects their callbacks in `sent`. */
  #takeBatch(sent: (() => void)[]): readonly Uint8Array[] {
    const parts: Uint8Array[] = this.#linkFrames;
    this.#linkFrames = [];
    const timing = this.#echo.takeFrame(this.#clock.now());
    if (timing !== undefined) parts.push(timing);
    if (this.#owingCredit.size > 0) parts.push(this.#takeCredit());
    let bytes = 0;
    // An `onDrain` handler may open a stream, whose data must not overtake its open frame.
    while (bytes < targetBatchBytes && this.#linkFrames.length === 0 && this.#ready.size > 0) {
      const frame = this.#takeFrame();
      if (frame === undefined) break;
      bytes += frame.head.length + frame.payloadBytes;
      parts.push(frame.head, ...frame.payload);
      if (frame.sent !== undefined) sent.push(frame.sent);
    }
    return coalesce(parts);
  }

  #takeCredit(): Buffer {
    const grants: CreditGrant[] = [];
    for (const stream of this.#owingCredit) {
      grants.push({ streamId: stream.id, bytes: stream.takeOwed() });
    }
    this.#owingCredit.clear();
    return encodeCredit(grants);
  }

  /** Takes a frame from the first ready stream and moves that stream to the back. */
  #takeFrame(): OutgoingFrame | undefined {
    for (const stream of this.#ready) {
      this.#ready.delete(stream);
      const before = stream.queuedBytes;
      const frame = stream.takeFrame();
      this.#queuedBytes -= before - stream.queuedBytes;
      if (stream.isReady) this.#ready.add(stream);
      stream.maybeDrain();
      if (frame !== undefined) return frame;
    }
    return undefined;
  }
}

/** Concatenates runs of small parts. Copying them is cheaper than writing each separately. */
function coalesce(parts: readonly Uint8Array[]): readonly Uint8Array[] {
  if (parts.length < 2) return parts.length === 0 ? noParts : parts;
  const joined: Uint8Array[] = [];
  let run: Uint8Array[] = [];
  const endRun = (): void => {
    if (run.length === 1) joined.push(...run);
    else if (run.length > 1) joined.push(Buffer.concat(run));
    run = [];
  };
  for (const part of parts) {
    if (part.length < coalesceBelowBytes) {
      run.push(part);
      continue;
    }
    endRun();
    joined.push(part);
  }
  endRun();
  return joined;
}
