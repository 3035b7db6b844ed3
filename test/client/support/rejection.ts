import { expect } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';

/** Returns the promise's error, and fails the test if it resolves. */
export function rejection(promise: Promise<unknown>): Promise<HighwaterError> {
  return promise.then(
    () => expect.unreachable('expected the promise to reject'),
    (error: unknown) => HighwaterError.from(error),
  );
}
