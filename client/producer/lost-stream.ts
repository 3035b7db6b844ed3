/** What the end of a produce stream says of the requests that were on it. */
import { HighwaterError } from '../../proto/model/errors.ts';

/** Ends of a stream that say something of every request on it, and were told before any was taken. */
const refusals: ReadonlySet<string> = new Set([
  'UNAUTHENTICATED',
  'PERMISSION_DENIED',
  'UNKNOWN_SERVICE',
  'UNSUPPORTED_VERSION',
]);

/** True if the broker has answered, and takes nothing on that stream. */
export function isRefusal({ code }: HighwaterError): boolean {
  return refusals.has(code);
}

/**
 * A broker that ends a stream in order, without a reason, has answered all that it took. A stream that ended
 * for any other reason may have been heard: its requests may be written.
 */
export function lostWith(reason: HighwaterError | undefined, address: string): HighwaterError {
  if (reason !== undefined && isRefusal(reason)) return reason;
  const isUnheard =
    reason === undefined || (reason.code === 'CONNECTION_LOST' && !reason.mayHaveBeenApplied);
  // Another producer of this client has dropped the channel that they share.
  const told = reason?.code === 'CLOSED' ? 'the connection was given up' : reason?.message;
  const why = told ?? 'the broker ended the stream';
  return new HighwaterError(
    'CONNECTION_LOST',
    why.startsWith(`${address}: `) ? why : `${address}: ${why}`,
    { cause: reason, outcome: isUnheard ? 'not-written' : 'maybe-written' },
  );
}
