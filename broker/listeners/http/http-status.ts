/** Errors of the table in the words of HTTP. */
import type { HighwaterError } from '../../../proto/model/errors.ts';

/** The status that says the same in HTTP. */
export function httpStatusOf(error: HighwaterError): number {
  if (error.code === 'UNAUTHENTICATED') return 401;
  if (error.code === 'PERMISSION_DENIED') return 403;
  if (error.code === 'UNKNOWN_TOPIC' || error.code === 'UNKNOWN_PARTITION') return 404;
  return error.code.startsWith('INVALID') ? 400 : 503;
}
