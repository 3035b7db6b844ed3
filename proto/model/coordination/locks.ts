/** The rules for lock names and terms, which clients and brokers both check. */

import { HighwaterError } from '../errors.ts';
import { limits } from '../limits/limits.ts';

/** Identifies one grant of a lock. */
export interface LockGuard {
  /** The name of the lock. */
  readonly name: string;
  /** The fencing token, which is higher than that of every earlier holder. */
  readonly token: bigint;
}

const maxNameLength = 249;

export function checkLockName(name: unknown): void {
  if (typeof name === 'string' && name.length <= maxNameLength && /^[!-~]+$/.test(name)) return;
  throw new HighwaterError(
    'INVALID_REQUEST',
    `invalid lock name ${JSON.stringify(String(name).slice(0, maxNameLength))}; expected 1 to ${maxNameLength} printable ASCII characters without spaces`,
  );
}

export function checkLockTerms({
  ttlMs,
  value,
}: {
  readonly ttlMs: number;
  readonly value: string;
}): void {
  const { minLockTtlMs, maxLockTtlMs, maxLockValueBytes } = limits;
  if (!Number.isInteger(ttlMs) || ttlMs < minLockTtlMs || ttlMs > maxLockTtlMs)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `invalid lock TTL ${ttlMs}; expected ${minLockTtlMs} to ${maxLockTtlMs} whole milliseconds`,
    );
  if (
    typeof value !== 'string' ||
    Buffer.byteLength(value) > maxLockValueBytes ||
    /\p{Cc}/u.test(value)
  )
    throw new HighwaterError(
      'INVALID_REQUEST',
      `invalid lock value; expected a string of at most ${maxLockValueBytes} bytes without control characters`,
    );
}

export function lockLost(
  { name, token }: LockGuard,
  reason = 'it expired, was released or was never granted',
): HighwaterError {
  return new HighwaterError('LOCK_LOST', `token ${token} does not hold lock "${name}": ${reason}`, {
    details: { lock: name, token },
  });
}
