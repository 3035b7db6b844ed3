/** Classifies and describes the errors of requests and of handlers. */
import { inspect } from 'node:util';
import { maxStackLength } from '../proto/model/coordination/delivery.ts';
import { asNotWritten, HighwaterError } from '../proto/model/errors.ts';

/**
 * Thrown by a handler to skip its remaining retries. The record goes straight to the dead-letter
 * topic. If there is none, a consumer ends its run, and a queue only counts the job as dead.
 */
export class NonRetriableError extends Error {
  override name = 'NonRetriableError';
  /** Any error with this property set to false is treated the same way. */
  readonly retriable = false;
}

/** False for an error marked with `retriable: false`, whatever its class. */
export function isRetriable(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return true;
  return !('retriable' in error) || error.retriable !== false;
}

/** Rethrows the error of a lookup that precedes a request, and so cannot have applied that request. */
export function throwLookupError(caught: unknown): never {
  throw asNotWritten(HighwaterError.from(caught));
}

/** True for authentication and authorization errors, which are raised before a request runs. */
export function isDenial({ code }: HighwaterError): boolean {
  return code === 'UNAUTHENTICATED' || code === 'PERMISSION_DENIED';
}

/** Prefers the later error, unless only the earlier one came from a broker. */
export function moreInformativeError(
  previous: HighwaterError,
  error: HighwaterError,
): HighwaterError {
  return isNoResponse(error) && !isNoResponse(previous) ? previous : error;
}

function isNoResponse({ code }: HighwaterError): boolean {
  return code === 'CONNECTION_LOST' || code === 'DEADLINE_EXCEEDED';
}

/** Limits the cause chain, which may be circular. */
const maxCauses = 5;

/** Describes an error with its causes, since wrappers such as "fetch failed" say little alone. */
export function describeError(error: unknown): string {
  const texts: string[] = [];
  let next = error;
  while (next instanceof Error && texts.length < maxCauses) {
    texts.push(`${next.name}: ${next.message}`);
    // The first error of an AggregateError (one per address of a host, for example) is enough.
    next = next.cause ?? (next instanceof AggregateError ? next.errors[0] : undefined);
  }
  if (texts.length === 0) texts.push(typeof error === 'string' ? error : inspect(error));
  return texts.join('; cause: ');
}

/** Returns the stack trace for a dead letter, or `''` if the error has none. */
export function describeStack(error: unknown): string {
  // Not `instanceof`, which fails for an error from another realm, as under Jest.
  const stack = typeof error === 'object' && error !== null && 'stack' in error ? error.stack : '';
  if (typeof stack !== 'string') return '';
  if (stack.length <= maxStackLength) return stack;
  // A long message must not crowd out the frames, which follow it.
  const framesAt = Math.max(0, stack.search(/\n {4}at /));
  return (stack.slice(0, Math.min(framesAt, maxStackLength / 4)) + stack.slice(framesAt)).slice(
    0,
    maxStackLength,
  );
}

/** Errors that are not marked retriable, but after which a member can try again. */
const transientCodes: ReadonlySet<string> = new Set([
  'CLOSED',
  'CANCELLED',
  'INTERNAL',
  'UNKNOWN_GROUP',
]);

/** Whether a member of a group or queue should keep trying after this error. */
export function isTransient(error: HighwaterError): boolean {
  return error.retriable || transientCodes.has(error.code);
}

/** One failure can reject a million sends, and a stack trace for each would stall the process. */
const maxCopies = 20;
const copyCounts = new WeakMap<HighwaterError, number>();

/**
 * Rethrows an error with the functions that await it added to its stack. A broker's error is created
 * in a network callback, where they are unknown. V8 finds them by following the promise chain, so a
 * call that succeeds pays nothing. The error is copied, because several callers may share it.
 */
export function rethrowAtCaller(caught: unknown): never {
  if (!(caught instanceof HighwaterError) || caught.constructor !== HighwaterError) throw caught;
  const copies = copyCounts.get(caught) ?? 0;
  if (copies >= maxCopies) throw caught;
  copyCounts.set(caught, copies + 1);
  const copy = new HighwaterError(caught.code, caught.message, caught);
  const { stackTraceLimit } = Error;
  // The client's own frames would use up most of the default limit.
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit * 3);
  Error.captureStackTrace(copy, rethrowAtCaller);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  const lines = String(caught.stack).split('\n');
  const added = String(copy.stack)
    .split('\n')
    .filter((line) => !lines.includes(line));
  copy.stack = [...lines, ...added].join('\n');
  throw copy;
}
