import assert from 'node:assert/strict';
import { MessageReader } from '../../../../proto/kafka/bytes.ts';
import {
  encodeRequest,
  type RequestHeader,
  readRequest,
  readRequestHeader,
} from '../../../../proto/kafka/envelope.ts';
import { FrameReader } from '../../../../proto/kafka/frame-reader.ts';
import type { KafkaApi, RequestOf } from '../../../../proto/kafka/schema.ts';
import { kafkaApis, sampleMessage, versionsOf } from '../../../support/kafka-apis.ts';
import type { FuzzTarget } from '../runner.ts';
import { checkDecoder } from './decoder-invariants.ts';

interface Request {
  readonly api: KafkaApi;
  readonly header: Omit<RequestHeader, 'apiKey'>;
  readonly body: RequestOf<KafkaApi>;
}

function decode(frame: Buffer): Request | undefined {
  const reader = new MessageReader(frame);
  const header = readRequestHeader(reader);
  const api = kafkaApis.find(({ key }) => key === header.apiKey);
  if (api === undefined || !versionsOf(api).includes(header.version)) return undefined;
  const body = readRequest(api, header.version, reader);
  assert.ok(reader.elementCount <= frame.length, 'there are more elements than bytes');
  return { api, header, body };
}

/** Encodes a request and reads its frame back from the chunks. */
function encode({ api, header, body }: Request): Buffer {
  const frames = new FrameReader();
  for (const chunk of encodeRequest(api, header, body)) frames.push(Buffer.from(chunk));
  const frame = frames.next(Number.POSITIVE_INFINITY);
  assert.ok(frame !== undefined && frames.isEmpty, 'the frame has the wrong length');
  return frame;
}

/** The header and body of every version of every Kafka request. */
export const kafkaRequestTarget: FuzzTarget = {
  name: 'kafka-request',
  async seeds() {
    return kafkaApis.flatMap((api) =>
      versionsOf(api).map((version) =>
        encode({
          api,
          header: { version, correlationId: 1, clientId: 'c' },
          body: sampleMessage(api.request, version),
        }),
      ),
    );
  },
  check: (input) => checkDecoder({ decode, encode }, input),
};
