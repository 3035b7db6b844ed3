/** Fuzz targets for the peer link protocol. */
import assert from 'node:assert/strict';
import {
  encodeClose,
  encodeCredit,
  encodeFrameHead,
  encodeOpen,
  FrameDecoder,
  frameType,
  heartbeatFrame,
  readClose,
  readCredit,
  readOpen,
} from '../../../../proto/link/frame.ts';
import { encodeHello, readHello } from '../../../../proto/link/hello.ts';
import {
  decodeEnvelope,
  decodeError,
  encodeEnvelope,
  encodeError,
  envelopeKind,
} from '../../../../proto/link/request-envelope.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import { testIdentity } from '../../../proto/link/link-world.ts';
import { seededRandom } from '../random.ts';
import type { FuzzTarget } from '../runner.ts';
import { checkDecoder } from './decoder-invariants.ts';

/** The peer link handshake. */
export const helloTarget: FuzzTarget = {
  name: 'hello',
  async seeds() {
    const identity = testIdentity(3);
    const hello = encodeHello({ identity, recipient: nodeId(2), streamCreditBytes: 65_536 });
    const longer = Buffer.concat([hello, Buffer.alloc(8, 1)]);
    longer.writeUInt16BE(longer.length - 8, 6);
    return [hello, longer];
  },
  check(input) {
    checkDecoder(
      {
        decode(bytes) {
          const reading = readHello(bytes);
          return reading.kind === 'hello' ? reading.hello : undefined;
        },
        encode: encodeHello,
      },
      input,
    );
  },
};

const dataFrame = (header: string, payload: Buffer): Buffer =>
  Buffer.concat([encodeFrameHead(frameType.data, 7, Buffer.from(header), payload.length), payload]);

/** Peer link frames. The first four input bytes seed how the rest is split into chunks. */
export const linkFramesTarget: FuzzTarget = {
  name: 'link-frames',
  async seeds() {
    const small = [encodeOpen(7, 'raft'), dataFrame('h', Buffer.from('payload')), heartbeatFrame];
    const grants = encodeCredit([
      { streamId: 7, bytes: 100 },
      { streamId: 9, bytes: 2 ** 32 - 1 },
    ]);
    return [
      Buffer.concat([Buffer.of(0, 0, 0, 1), ...small, encodeClose(7, 'closed')]),
      Buffer.concat([
        Buffer.of(0, 0, 0, 2),
        grants,
        dataFrame('', Buffer.alloc(0)),
        heartbeatFrame,
      ]),
      Buffer.concat([Buffer.of(0, 0, 0, 3), dataFrame('large', Buffer.alloc(40_000, 5)), grants]),
    ];
  },
  check(input) {
    if (input.length < 4) return;
    const bytes = input.subarray(4);
    const whole = readFrames([bytes]);
    assert.deepEqual(
      readFrames(splitRandomly(bytes, input.readUInt32BE())),
      whole,
      'chunking changed the result',
    );
    assert.ok(
      bytes.subarray(0, whole.written.length).equals(whole.written),
      're-encoding changed the frames',
    );
  },
};

interface DecodedFrames {
  readonly error: string | undefined;
  /** The decoded frames, re-encoded. */
  readonly written: Buffer;
}

/** Feeds chunks as a connection does, writing directly into the decoder's buffer when offered. */
function readFrames(pieces: readonly Buffer[]): DecodedFrames {
  const written: Buffer[] = [];
  const decoder = new FrameDecoder({
    onFrame(type, streamId, header, payload) {
      if (type === frameType.open) readOpen(header);
      if (type === frameType.close) readClose(header);
      if (type === frameType.credit) readCredit(header);
      written.push(encodeFrameHead(type, streamId, header, payload.length), payload);
    },
  });
  let error: string | undefined;
  for (const piece of pieces) {
    let rest = piece;
    for (let space = decoder.space(); space !== undefined; space = decoder.space()) {
      const count = rest.copy(space);
      if (count === 0) break;
      rest = rest.subarray(count);
      error ??= decoder.filled(count);
    }
    error ??= decoder.push(rest);
    if (error !== undefined) break;
  }
  return { error, written: Buffer.concat(written) };
}

function splitRandomly(bytes: Buffer, seed: number): Buffer[] {
  const random = seededRandom(seed);
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length;) {
    const size = 1 + random.below(random.below(3) === 0 ? 20_000 : 12);
    pieces.push(bytes.subarray(at, at + size));
    at += size;
  }
  return pieces;
}

/** Peer request envelopes and error responses. */
export const requestEnvelopeTarget: FuzzTarget = {
  name: 'request-envelope',
  async seeds() {
    const head = { method: 12, callId: 7, timeoutMs: 5_000 };
    const details = { leader: 3, text: 'a "quoted" one' };
    const error = new HighwaterError('NOT_LEADER', 'ask node 3', { details });
    return [
      encodeEnvelope({ ...head, kind: envelopeKind.call }, Buffer.from('a message')),
      encodeEnvelope({ ...head, kind: envelopeKind.error }, encodeError(error)),
      encodeEnvelope(
        { ...head, kind: envelopeKind.error },
        Buffer.from(
          '{"code":{"toString":1},"details":{"a":[[[1]]],"__proto__":{}},"outcome":null}',
        ),
      ),
    ];
  },
  check(input) {
    checkDecoder(
      {
        decode: decodeEnvelope,
        encode: (envelope) => encodeEnvelope(envelope, envelope.message),
      },
      input,
    );
    const error = { decode: (bytes: Buffer) => plain(decodeError(bytes)), encode: encodePlain };
    checkDecoder(error, input);
    checkDecoder(error, input.subarray(12));
  },
};

/** The comparable fields of an error, without its stack. */
interface PlainError {
  readonly code: HighwaterError['code'];
  readonly message: string;
  readonly details: HighwaterError['details'];
  readonly outcome: HighwaterError['outcome'];
}

function plain({ code, message, details, outcome }: HighwaterError): PlainError {
  return { code, message: message.slice(0, 4096), details, outcome };
}

function encodePlain({ code, message, details, outcome }: PlainError): Buffer {
  return encodeError(new HighwaterError(code, message, { details, outcome }));
}
