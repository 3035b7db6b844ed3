/** Headers and trailers, between the port's texts and the metadata of grpc-js. */
import { status as GrpcStatus, Metadata } from '@grpc/grpc-js';
import { HighwaterError } from '../../model/errors.ts';
import type { RpcHeaders } from '../../runtime/rpc.ts';
import type { RpcStatus } from '../status.ts';

const detailsKey = 'grpc-status-details-bin';

/** Headers as the metadata of a call. */
export function metadataOf(headers: RpcHeaders): Metadata {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(headers)) {
    try {
      metadata.set(key, value);
    } catch {
      // The library's own error repeats the value, and that may be a token.
      throw new HighwaterError('INVALID_REQUEST', `HTTP does not allow this value of ${key}`);
    }
  }
  return metadata;
}

/** The text headers of a call; binary ones are not part of the port. */
export function headersOf(metadata: Metadata): RpcHeaders {
  const headers: Record<string, string> = {};
  for (const [key, value] of Object.entries(metadata.getMap())) {
    if (typeof value === 'string') headers[key] = value;
  }
  return headers;
}

/** The trailers that carry the details of a status. */
export function trailersOf(status: RpcStatus): Metadata {
  const metadata = new Metadata();
  if (status.details !== undefined) metadata.set(detailsKey, status.details);
  return metadata;
}

/**
 * How the library tells of a stream that ended without a status: a proxy has reset it, or the socket has failed
 * in a way that is not the usual one. It calls that CANCELLED or INTERNAL, after which nobody would try again.
 */
const resetWords =
  /^(?:Call cancelled$|Received RST_STREAM |Write error: |Failed to start HTTP\/2 stream )/;

/**
 * How it tells of an answer in plain HTTP, which no broker gives. It calls 500 and 408 UNKNOWN and 404 UNIMPLEMENTED,
 * though a proxy answers so for a moment while its routes change. Only a refusal of the caller is meant to last.
 */
const httpWords = /^Received HTTP status code (\d+)/;
const httpRefusals = ['401', '403'];

/** A status as grpc-js reports it. */
export function receivedStatus(received: {
  readonly code: number;
  readonly details: string;
  readonly metadata: Metadata;
}): RpcStatus {
  const details = received.metadata.get(detailsKey)[0];
  if (details === undefined && resetWords.test(received.details)) {
    const message = `the call was cut off on its way: ${received.details}`;
    return { code: GrpcStatus.UNAVAILABLE, message, details };
  }
  const http = details === undefined ? httpWords.exec(received.details)?.[1] : undefined;
  if (http !== undefined) {
    const message = `a proxy or a web server has answered in place of a broker, with HTTP status ${http}`;
    return { code: httpRefusals.includes(http) ? received.code : GrpcStatus.UNAVAILABLE, message };
  }
  return {
    code: received.code,
    message: plainReason(received.details),
    details: Buffer.isBuffer(details) ? details : undefined,
  };
}

/** The library wraps why a connection failed in sentences about itself; a user needs the reason. */
function plainReason(details: string): string {
  const found = /Last error: (?:Error: )?(.*?)\. Resolution note:/s.exec(details);
  return found?.[1]?.replace(/ \(\d{4}-[^)]*\)$/, '') ?? details;
}

/** The library's name of a status code. */
export function grpcStatusOf(code: number): GrpcStatus {
  return grpcStatuses[code] ?? GrpcStatus.UNKNOWN;
}

/** By number, as the specification of gRPC has them. */
const grpcStatuses: readonly GrpcStatus[] = [
  GrpcStatus.OK,
  GrpcStatus.CANCELLED,
  GrpcStatus.UNKNOWN,
  GrpcStatus.INVALID_ARGUMENT,
  GrpcStatus.DEADLINE_EXCEEDED,
  GrpcStatus.NOT_FOUND,
  GrpcStatus.ALREADY_EXISTS,
  GrpcStatus.PERMISSION_DENIED,
  GrpcStatus.RESOURCE_EXHAUSTED,
  GrpcStatus.FAILED_PRECONDITION,
  GrpcStatus.ABORTED,
  GrpcStatus.OUT_OF_RANGE,
  GrpcStatus.UNIMPLEMENTED,
  GrpcStatus.INTERNAL,
  GrpcStatus.UNAVAILABLE,
  GrpcStatus.DATA_LOSS,
  GrpcStatus.UNAUTHENTICATED,
];
