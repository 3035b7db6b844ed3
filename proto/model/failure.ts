/** Failures, the form that errors take inside a response, and the conversions between the two. */
import {
  type ErrorCode,
  type ErrorFacts,
  type ErrorOutcome,
  errorTable,
  HighwaterError,
  isErrorCode,
} from './errors.ts';

/**
 * The failure of one partition in a request that otherwise succeeds. It is not an `Error`, because
 * a request can fail for thousands of partitions and each stack trace is expensive.
 */
export interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
  readonly maybeWritten: boolean;
  readonly retriable: boolean;
  readonly facts: ReadonlyMap<string, string>;
}

/** Creates a failure. The message and outcome default to those in the error table. */
export function createFailure(
  code: ErrorCode,
  details: {
    readonly message?: string;
    readonly facts?: ErrorFacts;
    readonly outcome?: ErrorOutcome;
  } = {},
): Failure {
  const spec = errorTable[code];
  return {
    code,
    message: details.message ?? spec.meaning,
    maybeWritten: (details.outcome ?? spec.outcome) === 'maybe-written',
    retriable: spec.retriable,
    facts: new Map(Object.entries(details.facts ?? {}).map(([key, value]) => [key, String(value)])),
  };
}

export function errorToFailure(caught: unknown): Failure {
  const error = HighwaterError.from(caught);
  return createFailure(error.code, error);
}

/** A failure from a response, whose code this build may not know. */
type ReceivedFailure = Omit<Failure, 'code' | 'retriable'> & { readonly code: string };

/** Converts a failure and keeps its outcome. An unknown code becomes INTERNAL, with `facts.code` set. */
export function failureToError(failure: ReceivedFailure): HighwaterError {
  const { code, message } = failure;
  const outcome = failure.maybeWritten ? 'maybe-written' : 'not-written';
  const facts = Object.fromEntries(failure.facts);
  return isErrorCode(code)
    ? new HighwaterError(code, message, { facts, outcome })
    : new HighwaterError('INTERNAL', message, { facts: { ...facts, code }, outcome });
}
