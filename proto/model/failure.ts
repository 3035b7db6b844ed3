/** Failures, the form that errors take inside a response, and the conversions between the two. */
import {
  type ErrorCode,
  type ErrorDetails,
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
  readonly details: ReadonlyMap<string, string>;
}

const noDetails: ReadonlyMap<string, string> = new Map();

/** Creates a failure. The message and outcome default to those in the error table. */
export function createFailure(
  code: ErrorCode,
  options: {
    readonly message?: string;
    readonly details?: ErrorDetails;
    readonly outcome?: ErrorOutcome;
  } = {},
): Failure {
  const spec = errorTable[code];
  return {
    code,
    message: options.message ?? spec.description,
    maybeWritten: (options.outcome ?? spec.outcome) === 'maybe-written',
    retriable: spec.retriable,
    details: options.details === undefined ? noDetails : toDetailMap(options.details),
  };
}

function toDetailMap(details: ErrorDetails): Map<string, string> {
  const map = new Map<string, string>();
  for (const key of Object.keys(details)) map.set(key, String(details[key]));
  return map;
}

export function errorToFailure(caught: unknown): Failure {
  const error = HighwaterError.from(caught);
  return createFailure(error.code, error);
}

/** A failure from a response, whose code this build may not know. */
type ReceivedFailure = Omit<Failure, 'code' | 'retriable'> & { readonly code: string };

/** Converts a failure and keeps its outcome. An unknown code becomes INTERNAL, with `details.code` set. */
export function failureToError(failure: ReceivedFailure): HighwaterError {
  const { code, message } = failure;
  const outcome = failure.maybeWritten ? 'maybe-written' : 'not-written';
  const details = Object.fromEntries(failure.details);
  return isErrorCode(code)
    ? new HighwaterError(code, message, { details, outcome })
    : new HighwaterError('INTERNAL', message, { details: { ...details, code }, outcome });
}
