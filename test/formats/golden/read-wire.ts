/** Decodes captured peer link traffic with the current codecs. */
import { decodeMessage } from '../../../controller/raft/codec.ts';
import {
  MetadataFrame,
  MetadataSubscribe,
} from '../../../proto/generated/highwater/peer/v1/metadata.ts';
import {
  FollowerFrame,
  LeaderFrame,
} from '../../../proto/generated/highwater/peer/v1/replication.ts';
import {
  FrameDecoder,
  frameType,
  readClose,
  readCredit,
  readOpen,
} from '../../../proto/link/frame.ts';
import { readHello } from '../../../proto/link/hello.ts';
import { controlMethods, controlNotices } from '../../../proto/link/methods.ts';
import { decodeEnvelope, envelopeKind } from '../../../proto/link/request-envelope.ts';
import type { LinkStreamKind } from '../../../proto/runtime/link.ts';
import { decodeRecords } from '../../support/decode-records.ts';

interface Frame {
  readonly type: number;
  readonly streamId: number;
  readonly header: Buffer;
  readonly payload: Buffer;
}

/** Returns the kind of each message on a connection. Throws if one cannot be decoded. */
export function readConversation(there: Buffer, back: Buffer): string[] {
  // A connection that was closed before the hello carried nothing.
  if (there.length === 0 || back.length === 0) return [];
  const kinds = new Map<number, LinkStreamKind>();
  const methods = new Map<string, number>();
  const dialled = decodeFrames(there);
  const accepted = decodeFrames(back);
  for (const { type, streamId, header } of dialled) {
    if (type !== frameType.open) continue;
    const kind = readOpen(header);
    if (kind === undefined) throw new Error(`a stream of unknown kind ${header.toString('hex')}`);
    kinds.set(streamId, kind);
  }
  const sides = [
    { frames: dialled, isDialler: true },
    { frames: accepted, isDialler: false },
  ];
  // Index the calls of both sides first, because decoding a reply needs its call's method.
  for (const { frames, isDialler } of sides) indexCalls(frames, { kinds, methods, isDialler });
  return sides.flatMap(({ frames, isDialler }) =>
    frames.flatMap((frame) => decodeMessageKinds(frame, { kinds, methods, isDialler })),
  );
}

interface DecodeContext {
  readonly kinds: ReadonlyMap<number, LinkStreamKind>;
  /** The method of each call, by side, stream and call id. */
  readonly methods: Map<string, number>;
  readonly isDialler: boolean;
}

function decodeFrames(bytes: Buffer): Frame[] {
  const reading = readHello(bytes);
  if (reading.kind !== 'hello') throw new Error(`the hello is ${reading.kind}`);
  const frames: Frame[] = [];
  const decoder = new FrameDecoder({
    onFrame: (type, streamId, header, payload) => frames.push({ type, streamId, header, payload }),
  });
  const error = decoder.push(bytes.subarray(reading.used));
  if (error !== undefined) throw new Error(`the frames are ${error}`);
  return frames;
}

function indexCalls(frames: readonly Frame[], { kinds, methods, isDialler }: DecodeContext): void {
  for (const { type, streamId, header } of frames) {
    if (type !== frameType.data || kinds.get(streamId) !== 'control') continue;
    const { kind, method, callId } = decodeEnvelope(header);
    if (kind === envelopeKind.call) methods.set(`${isDialler} ${streamId} ${callId}`, method);
  }
}

function decodeMessageKinds(frame: Frame, reading: DecodeContext): string[] {
  const { type, streamId, header, payload } = frame;
  switch (type) {
    case frameType.credit:
      if (readCredit(header) === undefined) throw new Error('invalid credit frame');
      return [];
    case frameType.close:
      if (readClose(header) === undefined) throw new Error('invalid close frame');
      return [];
    case frameType.data:
      break;
    default:
      return [];
  }
  switch (reading.kinds.get(streamId)) {
    case 'forward':
    case 'node':
      // These streams carry the public messages, which the gRPC capture covers.
      return [];
    case 'raft':
      return [`raft ${decodeMessage(header, payload).body.kind}`];
    case 'control':
      return [controlMessage(frame, reading)];
    case 'metadata':
      if (reading.isDialler) MetadataSubscribe.decode(header);
      else if (MetadataFrame.decode(header).isLast) decodeRecords(payload);
      return ['metadata'];
    case 'replication':
      if (reading.isDialler) FollowerFrame.decode(header);
      else LeaderFrame.decode(header);
      return [reading.isDialler ? 'replication from follower' : 'replication from leader'];
    case 'telemetry':
      return [];
    case undefined:
      throw new Error(`data frame for unopened stream ${streamId}`);
  }
}

function controlMessage(
  { streamId, header }: Frame,
  { methods, isDialler }: DecodeContext,
): string {
  const { kind, method, callId, message } = decodeEnvelope(header);
  switch (kind) {
    case envelopeKind.call:
      findMethod(method).request.decode(message);
      return 'control call';
    case envelopeKind.reply:
      findMethod(methods.get(`${!isDialler} ${streamId} ${callId}`) ?? 0).response.decode(message);
      return 'control reply';
    case envelopeKind.notice:
      if (method !== controlNotices.active) throw new Error(`notice ${method} is not known`);
      return 'control notice';
    default:
      return 'control error';
  }
}

function findMethod(number: number) {
  const method = Object.values(controlMethods).find((candidate) => candidate.number === number);
  if (method === undefined) throw new Error(`control method ${number} is not known`);
  return method;
}
