/** Codecs and schemas may be asynchronous. These helpers save a promise per record when they are not. */
import { isPromise } from 'node:util/types';

/** Continues synchronously unless `value` is a promise. */
export function andThen<Value, Result>(
  value: Value | Promise<Value>,
  next: (value: Value) => Result | Promise<Result>,
): Result | Promise<Result> {
  return isPending(value) ? value.then(next) : next(value);
}

/** Calls `work`, and `recover` if it throws or rejects. */
export function orElse<Result>(
  work: () => Result | Promise<Result>,
  recover: (error: unknown) => Result,
): Result | Promise<Result> {
  try {
    const result = work();
    return isPending(result) ? result.catch(recover) : result;
  } catch (caught) {
    return recover(caught);
  }
}

/** Works across realms, as under Jest. The native check is slow, so it comes last. */
export function isPending<Value>(value: Value | Promise<Value>): value is Promise<Value> {
  return typeof (value as Partial<Promise<Value>> | null)?.then === 'function' && isPromise(value);
}
