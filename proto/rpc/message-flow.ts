/** Message flow and backpressure for one side of a stream, shared by clients and servers. */

import { type ErrorOutcome, HighwaterError } from '../model/errors.ts';
import { limits } from '../model/limits/limits.ts';
import { totalLength } from '../model/primitives/buffer-retention.ts';
import type { RpcBytes, RpcCodec } from '../runtime/rpc.ts';
import type { CallTransport } from './transport.ts';

interface IncomingSink<Message> {
  deliver(message: Message): void;
  /** A message could not be decoded. Nothing is delivered afterwards. */
  onDecodeError(error: HighwaterError): void;
}

/**
 * Reads and decodes one message at a time, so that pausing fills the peer's flow-control window.
 *
 * Invariants: messages are delivered in order and never while paused, and the end of the stream is
 * reported after the last one.
 */
export class IncomingMessages<Message> {
  readonly #transport: Pick<CallTransport, 'read'>;
  readonly #codec: RpcCodec<Message>;
  readonly #sink: IncomingSink<Message>;
  #isPaused = false;
  #isReading = false;
  #isInReadLoop = false;
  #isStopped = false;
  /** A message that arrived while paused. There is at most one, since no new read starts then. */
  #held: Buffer | undefined;
  #onEnd: (() => void) | undefined;

  constructor(
    transport: Pick<CallTransport, 'read'>,
    codec: RpcCodec<Message>,
    sink: IncomingSink<Message>,
  ) {
    this.#transport = transport;
    this.#codec = codec;
    this.#sink = sink;
  }

  /** Requests messages. `read` may deliver synchronously, so this loops instead of recursing. */
  readMore(): void {
    if (this.#isInReadLoop) return;
    this.#isInReadLoop = true;
    while (!this.#isReading && !this.#isPaused && !this.#isStopped && this.#onEnd === undefined) {
      this.#isReading = true;
      this.#transport.read();
    }
    this.#isInReadLoop = false;
  }

  receive(bytes: Buffer): void {
    this.#isReading = false;
    if (this.#isStopped) return;
    if (this.#isPaused) this.#held = bytes;
    else this.#deliver(bytes);
  }

  /** Marks the end of the stream. Calls `onEnd` once any held message has been delivered. */
  end(onEnd: () => void): void {
    this.#isReading = false;
    if (this.#isStopped) return;
    this.#onEnd = onEnd;
    if (this.#held === undefined) onEnd();
  }

  pause(): void {
    this.#isPaused = true;
  }

  /** Resumes delivery in a microtask, so that the caller is not re-entered. */
  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    queueMicrotask(() => {
      this.#deliverHeld();
      this.readMore();
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#held = undefined;
  }

  #deliverHeld(): void {
    const held = this.#held;
    if (held === undefined || this.#isPaused || this.#isStopped) return;
    this.#held = undefined;
    // Read this first: an end that arrives during the delivery is reported by `end` itself.
    const onEnd = this.#onEnd;
    this.#deliver(held);
    if (onEnd !== undefined && !this.#isStopped) onEnd();
  }

  #deliver(bytes: Buffer): void {
    let message: Message;
    try {
      message = this.#codec.decode(bytes);
    } catch (caught) {
      this.stop();
      this.#sink.onDecodeError(toDecodeError(caught));
      return;
    }
    this.#sink.deliver(message);
    this.readMore();
  }
}

/** Converts a codec's exception to INVALID_REQUEST (rule malformed-protobuf). */
export function toDecodeError(caught: unknown): HighwaterError {
  if (caught instanceof HighwaterError) return caught;
  return new HighwaterError('INVALID_REQUEST', 'the message cannot be decoded', {
    cause: caught,
  });
}

interface QueuedMessage {
  readonly parts: RpcBytes;
  readonly bytes: number;
  readonly sent: (() => void) | undefined;
}

/** A message with a `sent` callback has an owner that accounts for its bytes. */
function heldBytes({ bytes, sent }: QueuedMessage): number {
  return messageOverheadBytes + (sent === undefined ? bytes : 0);
}

/** The heap that a queued message takes, however small it is. */
const messageOverheadBytes = 512;
const maxBatchMessages = 1024;
/** Small messages are joined up to this size; a larger write gains nothing. */
const targetBatchBytes = 512 * 1024;
/**
 * Several batches may be in flight, so that the transport never idles between writes. They count only
 * until they are written to the socket, so distance does not matter.
 */
const maxBatchesInFlight = 16;
const maxBytesInFlight = 2 * 1024 * 1024;

/**
 * A send buffer. Messages queued together, or while the transport is busy, are written as one
 * batch, because the cost is mostly per write.
 *
 * Invariants: order is preserved, `onDrain` fires once each time the buffer has filled and drained,
 * and `send` never calls back synchronously.
 */
export class OutgoingMessages {
  readonly #transport: Omit<CallTransport, 'read'>;
  readonly #onDrain: () => void;
  #queue: QueuedMessage[] = [];
  /** Bytes queued or being written. */
  #unsentBytes = 0;
  #heldBytes = 0;
  #isFull = false;
  #batchesInFlight = 0;
  #bytesInFlight = 0;
  /**
   * Writes do not overlap until the first completes, since the transport may still be connecting.
   */
  #hasWritten = false;
  #isScheduled = false;
  #onEnd: (() => void) | undefined;
  #isStopped = false;

  constructor(transport: Omit<CallTransport, 'read'>, onDrain: () => void) {
    this.#transport = transport;
    this.#onDrain = onDrain;
  }

  /** Queues an encoded message. Returns false if the buffer is full; `onDrain` follows later. */
  send(parts: RpcBytes, bytes: number, sent?: () => void): boolean {
    if (this.#isStopped || this.#onEnd !== undefined) return true;
    const message = { parts, bytes, sent };
    this.#queue.push(message);
    this.#heldBytes += heldBytes(message);
    this.#unsentBytes += bytes;
    if (this.#unsentBytes >= limits.maxRpcStreamBufferBytes) this.#isFull = true;
    this.#schedule();
    return !this.#isFull;
  }

  /** Calls `onEnd` once everything queued has been written. Later sends are ignored. */
  end(onEnd: () => void): void {
    if (this.#isStopped || this.#onEnd !== undefined) return;
    this.#onEnd = onEnd;
    this.#schedule();
  }

  /** Drops queued messages and suppresses `onDrain` and `onEnd`. */
  stop(): void {
    this.#isStopped = true;
    this.#queue = [];
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#flush();
    });
  }

  #flush(): void {
    while (!this.#isStopped && this.#queue.length > 0 && this.#mayWrite()) this.#writeBatch();
    this.#transport.holdUnsent?.(this.#heldBytes);
    if (this.#isStopped || this.#queue.length > 0 || this.#batchesInFlight > 0) return;
    if (this.#onEnd === undefined) return;
    this.stop();
    this.#onEnd();
  }

  #mayWrite(): boolean {
    if (this.#batchesInFlight === 0) return true;
    return (
      this.#hasWritten &&
      this.#batchesInFlight < maxBatchesInFlight &&
      this.#bytesInFlight < maxBytesInFlight
    );
  }

  #writeBatch(): void {
    const count = this.#batchLength();
    const batch = count === this.#queue.length ? this.#queue : this.#queue.slice(0, count);
    this.#queue = count === this.#queue.length ? [] : this.#queue.slice(count);
    let bytes = 0;
    for (const message of batch) bytes += message.bytes;
    this.#batchesInFlight++;
    this.#bytesInFlight += bytes;
    this.#transport.write(
      batch.map((message) => message.parts),
      () => {
        for (const message of batch) {
          this.#heldBytes -= heldBytes(message);
          message.sent?.();
        }
        this.#onWritten(bytes);
      },
    );
  }

  #onWritten(bytes: number): void {
    if (this.#isStopped) return;
    this.#hasWritten = true;
    this.#batchesInFlight--;
    this.#bytesInFlight -= bytes;
    this.#unsentBytes -= bytes;
    if (this.#isFull && this.#unsentBytes <= limits.maxRpcStreamBufferBytes / 2) {
      this.#isFull = false;
      this.#onDrain();
    }
    this.#flush();
  }

  /** How many queued messages the next batch takes: at least one, up to the target size. */
  #batchLength(): number {
    let bytes = 0;
    let count = 0;
    for (const message of this.#queue) {
      if (count > 0 && bytes + message.bytes > targetBatchBytes) break;
      if (count === (this.#transport.canCoalesce ? maxBatchMessages : 1)) break;
      bytes += message.bytes;
      count++;
    }
    return count;
  }
}

/** Returns the length of an encoded message, or throws MESSAGE_TOO_LARGE. */
export function checkMessageSize(parts: RpcBytes, outcome: ErrorOutcome = 'not-written'): number {
  const bytes = totalLength(parts);
  if (bytes > limits.maxRpcMessageBytes) {
    throw new HighwaterError(
      'MESSAGE_TOO_LARGE',
      `cannot send a message of ${bytes} bytes; the limit is ${limits.maxRpcMessageBytes}`,
      {
        details: { bytes, maxBytes: limits.maxRpcMessageBytes },
        outcome,
      },
    );
  }
  return bytes;
}
