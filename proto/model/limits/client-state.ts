/** The kinds of state that clients can make a node hold, and how much of the heap each may take. */

import { HighwaterError } from '../errors.ts';

/**
 * The fraction of `state.heap.bytes` for each kind. A coordinator's kind is divided evenly among the
 * partitions of its topic, so that one node can lead them all.
 */
export const stateShares = {
  groups: 20 / 64,
  // These are in buffers outside the heap.
  'transactional-ids': 32 / 64,
  transactions: 4 / 64,
  locks: 2 / 64,
  queues: 12 / 64,
  settings: 1 / 64,
  sessions: 8 / 64,
  // Most of this is in buffers outside the heap.
  'queue-records': 16 / 64,
} as const;

export type StateKind = keyof typeof stateShares;

/** The name of every client that did not have to authenticate. */
export const anonymousName = 'anonymous';

/** The estimated memory of one piece of state, and the name of the principal that it counts against. */
export interface StateCharge {
  readonly owner: string;
  readonly bytes: number;
}

/** One principal's state of one kind on one broker. */
export interface StateUsage {
  /** `User:NAME`. */
  readonly principal: string;
  /** `groups`, `transactional-ids`, `transactions`, `locks`, `queues`, `queue-records`, `settings` or `sessions`. */
  readonly kind: string;
  /** The total in all of the broker's pools of this kind. */
  readonly bytes: number;
  /** The pool in which the principal is closest to its limit, such as `__groups/3`. */
  readonly pool: string;
  /** What the principal holds in that pool. */
  readonly poolBytes: number;
  /** What it may hold there, given its quota and what the others have left. */
  readonly limitBytes: number;
}

/** The heap that a string takes. One character beyond Latin-1 makes V8 use two bytes for each. */
export function textBytes(text: string): number {
  return text === '' ? 0 : 32 + 2 * text.length;
}

export function totalTextBytes(texts: Iterable<string>): number {
  let bytes = 0;
  for (const text of texts) bytes += 8 + textBytes(text);
  return bytes;
}

/** The charge for the settings of a queue or group. A value is held as text, and parsed. */
export function settingsCharge(
  owner: string,
  name: string,
  config: ReadonlyMap<string, string>,
): StateCharge {
  const parsed = [...config.values()].flatMap((value) => value.split(','));
  return {
    owner,
    bytes: 1_280 + 64 * parsed.length + totalTextBytes([owner, name, ...config.keys(), ...parsed]),
  };
}

export function usedRatio({
  poolBytes,
  limitBytes,
}: Pick<StateUsage, 'poolBytes' | 'limitBytes'>): number {
  return poolBytes / Math.max(1, limitBytes);
}

export function isOverStateQuota(error: unknown): error is HighwaterError {
  return error instanceof HighwaterError && error.code === 'STATE_QUOTA_EXCEEDED';
}
