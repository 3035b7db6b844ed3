/**
 * Predicates and effects for the fault rules of in-memory disks and key-value stores.
 *
 *     disk.faults.add(allOf(onOperation('sync'), onPath(/\.log$/), nth(3)), failWith('EIO'));
 */
import type {
  FaultEffect,
  FaultPredicate,
  FileOperationKind,
} from '../../../tools/testing/virtual/disk-faults.ts';

export const failWith = (errno: string): FaultEffect => ({ kind: 'fail', errno });
export const shortTo = (bytes: number): FaultEffect => ({ kind: 'short', bytes });
export const slowBy = (ms: number): FaultEffect => ({ kind: 'slow', ms });
export const hang: FaultEffect = { kind: 'hang' };
export const skip: FaultEffect = { kind: 'skip' };

/** Every operation of these kinds. */
export function onOperation(...kinds: readonly FileOperationKind[]): FaultPredicate {
  return (operation) => kinds.includes(operation.kind);
}

/** Every operation whose path matches the pattern. */
export function onPath(pattern: RegExp): FaultPredicate {
  return (operation) => operation.path.search(pattern) >= 0;
}

/** Matches only the `count`th operation that it sees, counting from 1. */
export function nth(count: number): FaultPredicate {
  let seen = 0;
  return () => ++seen === count;
}

/**
 * Short-circuits from left to right, so a final `nth` counts only operations that match the rest.
 */
export function allOf(...predicates: readonly FaultPredicate[]): FaultPredicate {
  return (operation) => predicates.every((predicate) => predicate(operation));
}
