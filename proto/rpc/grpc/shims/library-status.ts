/** Corrects statuses that grpc-js generates itself, by matching the wording of their messages. */
import { status } from '@grpc/grpc-js';
import type { RpcStatus } from '../../status.ts';

/**
 * The stream ended without a status, after a proxy reset or an unusual socket error. grpc-js
 * reports CANCELLED or INTERNAL, which would not be retried.
 */
const streamResetPattern =
  /^(?:Call cancelled$|Received RST_STREAM |Write error: |Failed to start HTTP\/2 stream )/;

/**
 * The response was plain HTTP, so it did not come from a broker. grpc-js maps 404, 408 and 500 to
 * permanent errors, although proxies return them briefly while their routes change.
 */
const plainHttpPattern = /^Received HTTP status code (\d+)/;
const permanentHttpStatuses = ['401', '403'];

/** Maps transient transport failures to UNAVAILABLE, and shortens connection errors. */
export function interpretLibraryStatus(code: number, message: string): RpcStatus {
  if (streamResetPattern.test(message))
    return { code: status.UNAVAILABLE, message: `the call was interrupted in transit: ${message}` };
  const httpStatus = plainHttpPattern.exec(message)?.[1];
  if (httpStatus === undefined) return { code, message: extractCause(message) };
  return {
    code: permanentHttpStatuses.includes(httpStatus) ? code : status.UNAVAILABLE,
    message: `a proxy or web server responded in place of a broker, with HTTP status ${httpStatus}`,
  };
}

/** Extracts the cause of a connection failure from the text that grpc-js wraps around it. */
function extractCause(details: string): string {
  const found = /Last error: (?:Error: )?(.*?)\. Resolution note:/s.exec(details);
  return found?.[1]?.replace(/ \(\d{4}-[^)]*\)$/, '') ?? details;
}
