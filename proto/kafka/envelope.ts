/**
 * Encodes and decodes whole requests and responses. A frame is a 32-bit length, a header and a
 * message. Encoders return the frame with its length; decoders take what follows the length.
 */
import { limits } from '../model/limits/limits.ts';
import { MessageReader, MessageWriter } from './bytes.ts';
import { type Codec, compileStruct } from './codec.ts';
import { apiVersionsApi } from './messages/connection.ts';
import {
  type Decoded,
  type Encodable,
  type Fields,
  int16,
  int32,
  type KafkaApi,
  type RequestOf,
  type ResponseOf,
  text,
} from './schema.ts';

const requestHeader = {
  apiKey: int16,
  version: int16,
  correlationId: int32,
  clientId: text.nullable(),
};

export type RequestHeader = Decoded<typeof requestHeader>;

/** The codecs compiled so far, by table and version. */
const compiled = new WeakMap<Fields, Codec[]>();

function codecOf<Struct extends Fields>(
  fields: Struct,
  version: number,
  isFlexible: boolean,
): Codec<Decoded<Struct>, Encodable<Struct>> {
  let versions = compiled.get(fields);
  if (versions === undefined) {
    versions = [];
    compiled.set(fields, versions);
  }
  versions[version] ??= compileStruct(fields, { version, isFlexible });
  return versions[version] as Codec<Decoded<Struct>, Encodable<Struct>>;
}

/** The client ID is never compact, so that any broker can read this much of any request. */
const requestHeaderCodec = codecOf(requestHeader, 0, false);
/** The tagged fields that end a flexible header. Kafka defines none. */
const headerTags = codecOf({}, 0, true);

function isFlexibleIn({ flexibleFrom }: KafkaApi, version: number): boolean {
  return flexibleFrom !== undefined && version >= flexibleFrom;
}

/** A client reads the ApiVersions response before it knows which header the broker supports. */
function hasResponseHeaderTags(api: KafkaApi, version: number): boolean {
  return isFlexibleIn(api, version) && api.key !== apiVersionsApi.key;
}

/** The list elements that a request may have in a cluster with this many partitions. */
export function maxRequestElements(api: KafkaApi | undefined, partitionCount: number): number {
  const { base, perPartition } = limits.maxKafkaRequestElements;
  return (api?.isBulk ? limits.maxKafkaBulkRequestElements : base) + perPartition * partitionCount;
}

export function readRequestHeader(reader: MessageReader): RequestHeader {
  return requestHeaderCodec.read(reader);
}

/** Reads the rest of a request after `readRequestHeader`. Like Kafka, ignores trailing bytes. */
export function readRequest<Api extends KafkaApi>(
  api: Api,
  version: number,
  reader: MessageReader,
): RequestOf<Api> {
  const isFlexible = isFlexibleIn(api, version);
  if (isFlexible) headerTags.read(reader);
  return codecOf<Api['request']>(api.request, version, isFlexible).read(reader);
}

export function encodeResponse<Api extends KafkaApi>(
  api: Api,
  { version, correlationId }: Pick<RequestHeader, 'version' | 'correlationId'>,
  response: ResponseOf<Api>,
): Uint8Array[] {
  const writer = beginFrame();
  writer.int32(correlationId);
  if (hasResponseHeaderTags(api, version)) headerTags.write(writer, {});
  codecOf<Api['response']>(api.response, version, isFlexibleIn(api, version)).write(
    writer,
    response,
  );
  return writer.finishFrame();
}

export function encodeRequest<Api extends KafkaApi>(
  api: Api,
  header: Omit<RequestHeader, 'apiKey'>,
  request: Encodable<Api['request']>,
): Uint8Array[] {
  const isFlexible = isFlexibleIn(api, header.version);
  const writer = beginFrame();
  requestHeaderCodec.write(writer, { ...header, apiKey: api.key });
  if (isFlexible) headerTags.write(writer, {});
  codecOf<Api['request']>(api.request, header.version, isFlexible).write(writer, request);
  return writer.finishFrame();
}

export function decodeResponse<Api extends KafkaApi>(
  api: Api,
  version: number,
  frame: Buffer,
): { readonly correlationId: number; readonly response: Decoded<Api['response']> } {
  const reader = new MessageReader(frame);
  const correlationId = reader.int32();
  if (hasResponseHeaderTags(api, version)) headerTags.read(reader);
  const codec = codecOf<Api['response']>(api.response, version, isFlexibleIn(api, version));
  return { correlationId, response: codec.read(reader) };
}

/** Leaves room for the length, so that a small frame is a single chunk. */
function beginFrame(): MessageWriter {
  const writer = new MessageWriter();
  writer.int32(0);
  return writer;
}
