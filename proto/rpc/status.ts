/**
 * Converts between HighwaterError and gRPC statuses. The status details carry the error's code,
 * details and outcome, so these survive the round trip. Any other exception reaches the client only
 * as INTERNAL, without its message (rule errors-leak-nothing).
 *
 * A status without Highwater details comes from a proxy, another server or grpc-js itself, and is
 * mapped by its numeric code.
 */
import {
  type ErrorCode,
  type ErrorOutcome,
  errorTable,
  type GrpcStatusName,
  HighwaterError,
  isErrorCode,
} from '../model/errors.ts';
import { decodeErrorDetails, encodeErrorDetails } from './error-details.ts';

/** The final status of a call. Code 0 is success. */
export interface RpcStatus {
  readonly code: number;
  readonly message: string;
  /** An encoded google.rpc.Status. */
  readonly details?: Buffer | undefined;
}

export const okStatus: RpcStatus = { code: 0, message: '' };

const domain = 'highwater';
/** Reserved ErrorInfo metadata keys. No detail may use these names. */
const outcomeKey = 'outcome';
const retriableKey = 'retriable';
/**
 * Longer strings are truncated. A status travels in HTTP/2 headers, which many clients limit to 8
 * KiB, and percent-encoding triples each non-ASCII byte.
 */
const maxTextBytes = 1024;

const statusNumbers: Readonly<Record<GrpcStatusName, number>> = {
  CANCELLED: 1,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
};

/** Error codes for statuses that have no Highwater details. */
const foreignCodes: ReadonlyMap<number, ErrorCode> = new Map<number, ErrorCode>([
  [1, 'CANCELLED'],
  [3, 'INVALID_REQUEST'],
  [4, 'DEADLINE_EXCEEDED'],
  [7, 'PERMISSION_DENIED'],
  [8, 'OVERLOADED'],
  [12, 'UNSUPPORTED_VERSION'],
  [14, 'CONNECTION_LOST'],
  [16, 'UNAUTHENTICATED'],
]);

/** Converts anything that a handler threw to a status. */
export function errorToStatus(thrown: unknown): RpcStatus {
  const error =
    thrown instanceof HighwaterError ? thrown : new HighwaterError('INTERNAL', 'internal error');
  const code = statusNumbers[errorTable[error.code].status];
  const message = truncate(error.message);
  const metadata = new Map(
    Object.entries(error.details).map(([key, value]) => [key, truncate(value)]),
  );
  metadata.set(outcomeKey, error.outcome);
  metadata.set(retriableKey, String(error.retriable));
  return {
    code,
    message,
    details: encodeErrorDetails(code, message, { reason: error.code, domain, metadata }),
  };
}

/**
 * Converts a non-OK status to an error. `wasSent` is false only if no byte of the request left this
 * process, in which case nothing was written.
 */
export function statusToError(status: RpcStatus, wasSent: boolean): HighwaterError {
  const info = status.details === undefined ? undefined : decodeErrorDetails(status.details);
  const code = foreignCodes.get(status.code) ?? 'INTERNAL';
  if (info !== undefined && info.domain === domain) {
    const details = Object.fromEntries(
      [...info.metadata].filter(([key]) => key !== outcomeKey && key !== retriableKey),
    );
    const outcome = readOutcome(info.metadata.get(outcomeKey));
    if (isErrorCode(info.reason))
      return new HighwaterError(info.reason, status.message, {
        details,
        ...(outcome === undefined ? {} : { outcome }),
      });
    // The code is from a newer version. Use the closest known code, and keep the sender's outcome.
    return new HighwaterError(code, status.message, {
      details: { ...details, code: info.reason },
      outcome: outcome ?? foreignOutcome(code, wasSent),
    });
  }
  return new HighwaterError(code, status.message, {
    details: { grpcStatus: status.code },
    outcome: foreignOutcome(code, wasSent),
  });
}

function foreignOutcome(code: ErrorCode, wasSent: boolean): ErrorOutcome {
  if (!wasSent) return 'not-written';
  // grpc-js can report RESOURCE_EXHAUSTED at any point, even after the request was applied.
  return code === 'OVERLOADED' ? 'maybe-written' : errorTable[code].outcome;
}

function readOutcome(text: string | undefined): ErrorOutcome | undefined {
  return text === 'not-written' || text === 'maybe-written' ? text : undefined;
}

/** Truncates at a character boundary. grpc-js throws on a header with a split character. */
function truncate(text: string): string {
  const bytes = Buffer.from(text.slice(0, maxTextBytes + 1));
  if (bytes.length <= maxTextBytes) return bytes.toString();
  const short = new TextDecoder().decode(bytes.subarray(0, maxTextBytes), { stream: true });
  return `${short}…`;
}
