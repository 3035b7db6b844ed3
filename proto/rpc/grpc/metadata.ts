/** Converts headers and statuses to and from their grpc-js representations. */

import { status as GrpcStatus, Metadata, type StatusObject } from '@grpc/grpc-js';
import { HighwaterError } from '../../model/errors.ts';
import type { RpcHeaders } from '../../runtime/rpc.ts';
import type { RpcStatus } from '../status.ts';
import { interpretLibraryStatus } from './shims/library-status.ts';

const detailsKey = 'grpc-status-details-bin';

export function headersToMetadata(headers: RpcHeaders): Metadata {
  const metadata = new Metadata();
  for (const [key, value] of Object.entries(headers)) {
    try {
      metadata.set(key, value);
    } catch {
      // Do not pass on the original error: it includes the value, which may be a token.
      throw new HighwaterError(
        'INVALID_REQUEST',
        `header "${key}" contains characters that HTTP does not allow`,
      );
    }
  }
  return metadata;
}

/** Returns the text headers. Binary headers are dropped. */
export function metadataToHeaders(metadata: Metadata): RpcHeaders {
  const headers: Record<string, string> = {};
  for (const [key, value] of Object.entries(metadata.getMap())) {
    if (typeof value === 'string') headers[key] = value;
  }
  return headers;
}

/** The trailers that carry the details of a status. */
export function statusToTrailers(status: RpcStatus): Metadata {
  const metadata = new Metadata();
  if (status.details !== undefined) metadata.set(detailsKey, status.details);
  return metadata;
}

export function fromGrpcStatus({ code, details: message, metadata }: StatusObject): RpcStatus {
  const [details] = metadata.get(detailsKey);
  return Buffer.isBuffer(details)
    ? { code, message, details }
    : interpretLibraryStatus(code, message);
}

export function toGrpcStatusCode(code: number): GrpcStatus {
  return grpcStatuses[code] ?? GrpcStatus.UNKNOWN;
}

/** Indexed by the numeric codes of the gRPC specification. */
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
