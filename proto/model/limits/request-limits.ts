/** The limits on names and lists that the decoders of both protocols apply to a client's request. */
import { HighwaterError } from '../errors.ts';
import { limits } from './limits.ts';

/** Returns the error for a name that is too long, or undefined. */
export function nameLengthError(field: string, name: string): HighwaterError | undefined {
  if (name.length <= limits.maxRequestNameLength) return undefined;
  return new HighwaterError(
    'INVALID_REQUEST',
    `field ${field} has ${name.length} characters, but the limit is ${limits.maxRequestNameLength}; use a shorter value`,
    { details: { field } },
  );
}

export function tooManyElements(limit: number): HighwaterError {
  return new HighwaterError(
    'INVALID_REQUEST',
    `the lists of the request have more than ${limit} elements in total; split the request`,
  );
}
