/** From failures as they come to the error that a caller gets. */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import { asMaybeWritten, HighwaterError, isErrorCode } from '../../proto/model/errors.ts';

/**
 * The end of several attempts that make one change. What ends the last one says nothing of the earlier: if one of
 * them may have been applied, so may the change.
 */
export function endOfAttempts(isUnsure: boolean, caught: unknown): HighwaterError {
  const error = HighwaterError.from(caught);
  return !isUnsure || error.mayHaveBeenApplied ? error : asMaybeWritten(error);
}

/** True if the caller is refused for who it is, before anybody has looked at what it asks. */
export function isDenial({ code }: HighwaterError): boolean {
  return code === 'UNAUTHENTICATED' || code === 'PERMISSION_DENIED';
}

/** Of the failures of two attempts the later one; but an answer rather than silence. */
export function moreTelling(
  before: HighwaterError | undefined,
  error: HighwaterError,
): HighwaterError {
  return before !== undefined && isSilence(error) && !isSilence(before) ? before : error;
}

/** True if no broker has said this: the next one was not there, or did not answer in time. */
function isSilence({ code }: HighwaterError): boolean {
  return code === 'CONNECTION_LOST' || code === 'DEADLINE_EXCEEDED';
}

/** A code of a later version is told as INTERNAL, with its name in the facts. */
export function errorOfFailure(failure: Failure): HighwaterError {
  const outcome = failure.maybeWritten ? 'maybe-written' : 'not-written';
  const facts = Object.fromEntries(failure.facts);
  if (isErrorCode(failure.code))
    return new HighwaterError(failure.code, failure.message, { facts, outcome });
  return new HighwaterError('INTERNAL', failure.message, {
    facts: { ...facts, code: failure.code },
    outcome,
  });
}
