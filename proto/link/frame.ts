/**
 * Encodes and decodes the frames that follow the hello on a peer link. Numbers are big-endian.
 *
 * | offset | bytes | field                                       |
 * |-------:|------:|---------------------------------------------|
 * |      0 |     1 | type                                        |
 * |      1 |     3 | header length *h*, at most 1 MiB            |
 * |      4 |     4 | stream id, 0 for the link itself            |
 * |      8 |     4 | payload length *p*, at most 16 MiB          |
 * |     12 |   *h* | header: a small encoded message             |
 * | 12+*h* |   *p* | payload: raw bytes, only in data frames     |
 *
 * | type | name      | stream | header                                                        |
 * |-----:|-----------|--------|---------------------------------------------------------------|
 * |    1 | open      | id     | 1 byte: kind, counted from 1 in the order of linkStreamKinds  |
 * |    2 | data      | id     | defined by the stream's protocol                              |
 * |    3 | credit    | 0      | up to 64 pairs of 4-byte stream id and 4-byte number of bytes |
 * |    4 | close     | id     | 1 byte: 1 closed, 2 kind not served, 3 peer not permitted     |
 * |    5 | heartbeat | 0      | none, or two 8-byte floats: the fields of `HeartbeatTimes`    |
 * |    6 | goodbye   | 0      | none                                                          |
 *
 * A live node sends a goodbye before it drops a timed-out link. A connection that closes without
 * one is taken as a sign that the process may have died (rule failure-detection).
 *
 * Only the dialling side opens streams. Stream IDs count up from 1 and are never reused on a link,
 * so a late frame for a closed stream can be distinguished from one for an unopened stream.
 */
import { limits } from '../model/limits/limits.ts';
import { type LinkStreamKind, linkStreamKinds } from '../runtime/link.ts';

export const frameHeadBytes = 12;

export const frameType = {
  open: 1,
  data: 2,
  credit: 3,
  close: 4,
  heartbeat: 5,
  goodbye: 6,
} as const;

export type StreamCloseCode = 'closed' | 'refused' | 'mismatch';
const closeCodes: readonly StreamCloseCode[] = ['closed', 'refused', 'mismatch'];

/** Allows a stream to send this many additional payload bytes. */
export interface CreditGrant {
  readonly streamId: number;
  readonly bytes: number;
}

/** Encodes the fixed prefix and the header. The payload is written separately, without copying. */
export function encodeFrameHead(
  type: number,
  streamId: number,
  header: Uint8Array,
  payloadBytes: number,
): Buffer {
  const bytes = Buffer.allocUnsafe(frameHeadBytes + header.length);
  bytes.writeUInt32BE(type * 0x1000000 + header.length, 0);
  bytes.writeUInt32BE(streamId, 4);
  bytes.writeUInt32BE(payloadBytes, 8);
  bytes.set(header, frameHeadBytes);
  return bytes;
}

export function encodeOpen(streamId: number, kind: LinkStreamKind): Buffer {
  const header = Uint8Array.of(linkStreamKinds.indexOf(kind) + 1);
  return encodeFrameHead(frameType.open, streamId, header, 0);
}

/** The kind that an open frame names, or undefined if it is malformed. */
export function readOpen(header: Buffer): LinkStreamKind | undefined {
  return header.length === 1 ? linkStreamKinds[header.readUInt8(0) - 1] : undefined;
}

export function encodeClose(streamId: number, code: StreamCloseCode): Buffer {
  const header = Uint8Array.of(closeCodes.indexOf(code) + 1);
  return encodeFrameHead(frameType.close, streamId, header, 0);
}

export function readClose(header: Buffer): StreamCloseCode | undefined {
  return header.length === 1 ? closeCodes[header.readUInt8(0) - 1] : undefined;
}

export function encodeCredit(grants: readonly CreditGrant[]): Buffer {
  const header = Buffer.allocUnsafe(grants.length * 8);
  let position = 0;
  for (const grant of grants) {
    header.writeUInt32BE(grant.streamId, position);
    header.writeUInt32BE(grant.bytes, position + 4);
    position += 8;
  }
  return encodeFrameHead(frameType.credit, 0, header, 0);
}

export function readCredit(header: Buffer): readonly CreditGrant[] | undefined {
  const count = header.length / 8;
  if (!Number.isInteger(count) || count > limits.maxLinkStreams) return undefined;
  const grants: CreditGrant[] = [];
  for (let position = 0; position < header.length; position += 8) {
    grants.push({
      streamId: header.readUInt32BE(position),
      bytes: header.readUInt32BE(position + 4),
    });
  }
  return grants;
}

export const heartbeatFrame: Buffer = encodeFrameHead(frameType.heartbeat, 0, new Uint8Array(0), 0);
export const goodbyeFrame: Buffer = encodeFrameHead(frameType.goodbye, 0, new Uint8Array(0), 0);

interface HeartbeatTimes {
  /** The sender's monotonic clock. */
  readonly sentMs: number;
  /** The receiver's last `sentMs`, plus the time for which the sender held it. NaN if there is none. */
  readonly echoMs: number;
}

export function encodeTimedHeartbeat({ sentMs, echoMs }: HeartbeatTimes): Buffer {
  const header = Buffer.allocUnsafe(16);
  header.writeDoubleBE(sentMs, 0);
  header.writeDoubleBE(echoMs, 8);
  return encodeFrameHead(frameType.heartbeat, 0, header, 0);
}

export function readTimedHeartbeat(header: Buffer): HeartbeatTimes | undefined {
  if (header.length < 16) return undefined;
  return { sentMs: header.readDoubleBE(0), echoMs: header.readDoubleBE(8) };
}

/** A framing violation. The decoder cannot be used after reporting one. */
export type FrameError =
  'unknown-type' | 'header-too-large' | 'payload-too-large' | 'payload-not-allowed';

export interface FrameSink {
  onFrame(type: number, streamId: number, header: Buffer, payload: Buffer): void;
}

const emptyBuffer = Buffer.alloc(0);
/** A smaller payload remainder is cheaper to read together with the following frames. */
const minDirectReadBytes = 16 * 1024;

/**
 * Reassembles frames from arbitrarily split chunks.
 *
 * - Each payload byte is copied at most once, and not at all if it is read directly into `space`.
 * - Lengths are validated before memory is allocated.
 * - Headers and payloads never reference an input chunk, so the caller may reuse chunks.
 */
export class FrameDecoder {
  readonly #sink: FrameSink;
  #isStopped = false;
  /** Read position in the current chunk. */
  #position = 0;
  /** Collects a fixed prefix that is split across chunks. */
  readonly #head = Buffer.alloc(frameHeadBytes);
  #headFilled = 0;
  /** True from the end of the fixed prefix to the end of the frame. */
  #inBody = false;
  #type = 0;
  #streamId = 0;
  #header: Buffer = emptyBuffer;
  #headerFilled = 0;
  #payloadBytes = 0;
  /** Allocated once the header is complete. */
  #payload: Buffer | undefined;
  #payloadFilled = 0;

  constructor(sink: FrameSink) {
    this.#sink = sink;
  }

  /** Stops emitting frames, even in the middle of a chunk. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Consumes a chunk and emits every frame that it completes. */
  push(chunk: Buffer): FrameError | undefined {
    this.#position = 0;
    while (!this.#isStopped) {
      if (!this.#inBody) {
        const error = this.#readHead(chunk);
        if (error !== undefined) return error;
        if (!this.#inBody) return undefined;
      }
      if (!this.#fillHeader(chunk)) return undefined;
      const payload = this.#takePayload(chunk);
      if (payload === undefined) return undefined;
      const header = this.#header;
      this.#reset();
      this.#sink.onFrame(this.#type, this.#streamId, header, payload);
    }
    return undefined;
  }

  /** Returns the unfilled part of a large payload, for the socket to read into directly. */
  space(): Buffer | undefined {
    const remaining = this.#payloadBytes - this.#payloadFilled;
    if (this.#isStopped || this.#payload === undefined || remaining < minDirectReadBytes)
      return undefined;
    return this.#payload.subarray(this.#payloadFilled);
  }

  /** Records that `count` bytes were read into the buffer returned by `space`. */
  filled(count: number): FrameError | undefined {
    this.#payloadFilled += count;
    return this.push(emptyBuffer);
  }

  /** Parses the fixed prefix in place, unless it is split across chunks. */
  #readHead(chunk: Buffer): FrameError | undefined {
    const position = this.#position;
    if (this.#headFilled === 0 && chunk.length - position >= frameHeadBytes) {
      this.#position = position + frameHeadBytes;
      return this.#beginBody(chunk, position);
    }
    const count = chunk.copy(this.#head, this.#headFilled, position);
    this.#headFilled += count;
    this.#position = position + count;
    return this.#headFilled === frameHeadBytes ? this.#beginBody(this.#head, 0) : undefined;
  }

  #beginBody(head: Buffer, position: number): FrameError | undefined {
    this.#type = head.readUInt8(position);
    const headerBytes = head.readUIntBE(position + 1, 3);
    this.#streamId = head.readUInt32BE(position + 4);
    this.#payloadBytes = head.readUInt32BE(position + 8);
    if (this.#type < frameType.open || this.#type > frameType.goodbye) return 'unknown-type';
    if (headerBytes > limits.maxLinkHeaderBytes) return 'header-too-large';
    if (this.#payloadBytes > limits.maxLinkFrameBytes) return 'payload-too-large';
    if (this.#type !== frameType.data && this.#payloadBytes > 0) return 'payload-not-allowed';
    this.#header = headerBytes === 0 ? emptyBuffer : Buffer.allocUnsafe(headerBytes);
    this.#inBody = true;
    return undefined;
  }

  #fillHeader(chunk: Buffer): boolean {
    if (this.#header.length === 0) return true;
    const count = chunk.copy(this.#header, this.#headerFilled, this.#position);
    this.#headerFilled += count;
    this.#position += count;
    return this.#headerFilled === this.#header.length;
  }

  /** Returns the payload once it is complete. */
  #takePayload(chunk: Buffer): Buffer | undefined {
    if (this.#payloadBytes === 0) return emptyBuffer;
    this.#payload ??= allocatePayload(this.#payloadBytes);
    const count = chunk.copy(this.#payload, this.#payloadFilled, this.#position);
    this.#payloadFilled += count;
    this.#position += count;
    return this.#payloadFilled === this.#payloadBytes ? this.#payload : undefined;
  }

  #reset(): void {
    this.#inBody = false;
    this.#headFilled = 0;
    this.#header = emptyBuffer;
    this.#headerFilled = 0;
    this.#payload = undefined;
    this.#payloadFilled = 0;
  }
}

/**
 * A long-lived payload would retain Node's whole buffer pool, which grew from 8 to 64 KiB in Node
 * 24. Only small payloads are therefore pooled.
 */
function allocatePayload(payloadBytes: number): Buffer {
  return payloadBytes < 4_096
    ? Buffer.allocUnsafe(payloadBytes)
    : Buffer.allocUnsafeSlow(payloadBytes);
}
