/**
 * The locks of one `__locks` partition, and the decisions about them.
 *
 * A claim is one attempt to hold a lock: first as a waiter, then as its holder. Claims are
 * replicated, but their leases are not, so a renewal costs no write.
 *
 * Invariants:
 * 1. A lock has at most one holder, and each holder's token is higher than the last one's
 *    (rule lock-grants-are-linearizable).
 * 2. Waiters are granted the lock in arrival order, and only while their lease is known to run.
 * 3. A lease that has expired is never extended.
 */

import { HighwaterError } from '../../../../proto/model/errors.ts';
import { type StateCharge, totalTextBytes } from '../../../../proto/model/limits/client-state.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';

export interface ClaimRef {
  readonly name: string;
  readonly claimId: string;
}

export interface ClaimTerms {
  readonly ttlMs: number;
  readonly value: string;
  readonly principal: string;
  readonly clientId: string;
}

export interface LockClaimState extends ClaimRef, ClaimTerms {
  /** 0 for a waiter. */
  readonly token: bigint;
  /** The wall-clock time at which the lock was granted or the wait began. */
  readonly sinceMs: number;
  readonly lease: Lease;
}

interface Lease {
  /** On this coordinator's monotonic clock. */
  expiresAtMs: number;
  /** False until the client contacts this coordinator. The lease may have expired under the last. */
  isConfirmed: boolean;
}

export interface LockState {
  readonly name: string;
  holder: LockClaimState | undefined;
  /** By claim ID, in arrival order. */
  readonly waiters: Map<string, LockClaimState>;
}

export interface LockTable {
  /** A lock exists only while it has a holder or a waiter. */
  readonly locks: Map<string, LockState>;

  lastToken: bigint;
}

export type LockRecord =
  | ({ readonly kind: 'claim'; readonly token: bigint } & ClaimRef & ClaimTerms)
  | ({ readonly kind: 'claim-removed' } & ClaimRef)
  | { readonly kind: 'counter'; readonly lastToken: bigint }
  | { readonly kind: 'no-op' };

/** Identifies the coordinator that grants a token. */
export interface TokenSource {
  readonly epoch: number;
  readonly partition: number;
}

/** The number of partitions of `__locks`. It must be a power of two, and can never change. */
export const locksTopicPartitions = 8;

export function emptyLockTable(): LockTable {
  return { locks: new Map(), lastToken: 0n };
}

export function replayLockRecord(table: LockTable, record: LockRecord, timestampMs: number): void {
  if (record.kind === 'counter') table.lastToken = record.lastToken;
  if (record.kind === 'counter' || record.kind === 'no-op') return;
  const { name, claimId } = record;
  const lock: LockState = table.locks.get(name) ?? { name, holder: undefined, waiters: new Map() };
  const lease = findClaim(table, record)?.lease ?? { expiresAtMs: Infinity, isConfirmed: false };
  lock.waiters.delete(claimId);
  if (lock.holder?.claimId === claimId) lock.holder = undefined;
  if (record.kind === 'claim') {
    const claim = { ...record, sinceMs: Math.floor(timestampMs), lease };
    if (claim.token === 0n) lock.waiters.set(claimId, claim);
    else lock.holder = claim;
  }
  if (countClaims(lock) === 0) table.locks.delete(name);
  else table.locks.set(name, lock);
}

/** The heap of a claim, and of a lock that has no other. */
export function claimCharge({
  name,
  claimId,
  value,
  principal,
  clientId,
}: ClaimRef & ClaimTerms): StateCharge {
  return {
    owner: principal,
    bytes: 896 + totalTextBytes([name, name, claimId, value, principal, clientId]),
  };
}

export function findClaim(
  table: LockTable,
  { name, claimId }: ClaimRef,
): LockClaimState | undefined {
  const lock = table.locks.get(name);
  return lock?.holder?.claimId === claimId ? lock.holder : lock?.waiters.get(claimId);
}

/** The token of the lock's holder, or undefined if there is none or its lease has expired. */
export function liveToken(table: LockTable, name: string, nowMs: number): bigint | undefined {
  const holder = table.locks.get(name)?.holder;
  return holder === undefined || hasExpired(holder, nowMs) ? undefined : holder.token;
}

/**
 * Starts the leases of a table that was just loaded. The previous coordinator may go on renewing
 * them until its broker lease ends (rule failure-detection), so each lasts that much longer than its TTL.
 */
export function inheritLeases(table: LockTable, nowMs: number, brokerLeaseMs: number): void {
  for (const { holder, waiters } of table.locks.values())
    for (const claim of [holder, ...waiters.values()])
      if (claim !== undefined) claim.lease.expiresAtMs = nowMs + brokerLeaseMs + claim.ttlMs;
}

/** Extends a claim's lease and returns the claim, unless it is gone or has expired. */
export function renewClaim(
  table: LockTable,
  ref: ClaimRef,
  nowMs: number,
): LockClaimState | undefined {
  const claim = findClaim(table, ref);
  if (claim === undefined || hasExpired(claim, nowMs)) return undefined;
  const { lease, token, ttlMs } = claim;
  // A holder keeps its inherited lease, because it may yet be renewed by the previous coordinator.
  lease.expiresAtMs = Math.max(nowMs + ttlMs, token === 0n ? -Infinity : lease.expiresAtMs);
  lease.isConfirmed = true;
  return claim;
}

/** Adds a waiter at the end of the queue. Throws LOCK_LIMIT_EXCEEDED. */
export function decideEnqueue(table: LockTable, request: ClaimRef & ClaimTerms): LockRecord {
  const { maxLockWaiters } = limits;
  if ((table.locks.get(request.name)?.waiters.size ?? 0) >= maxLockWaiters)
    throw new HighwaterError(
      'LOCK_LIMIT_EXCEEDED',
      `lock "${request.name}" already has ${maxLockWaiters} waiters, which is the limit`,
    );
  return claimRecord(request, 0n);
}

/** Removes a lock's expired claims and, if it is then free, grants it to the first waiter. */
export function decideSuccession(
  table: LockTable,
  lock: LockState,
  source: TokenSource,
  nowMs: number,
): LockRecord[] {
  const { holder, waiters } = lock;
  const records: LockRecord[] = [];
  const isHeld = holder !== undefined && !hasExpired(holder, nowMs);
  if (holder !== undefined && !isHeld) records.push(claimRemoval(holder));
  let next: LockClaimState | undefined;
  for (const waiter of waiters.values()) {
    if (hasExpired(waiter, nowMs)) records.push(claimRemoval(waiter));
    else next ??= waiter;
  }
  if (isHeld || next?.lease.isConfirmed !== true) return records;
  const token = nextToken(table.lastToken, source);
  return [...records, { kind: 'counter', lastToken: token }, claimRecord(next, token)];
}

export function claimRemoval({ name, claimId }: ClaimRef): LockRecord {
  return { kind: 'claim-removed', name, claimId };
}

/**
 * A token has the leader epoch in its upper 32 bits, so tokens still rise after an unclean election
 * has lost the counter. Its lowest bits are the partition, so no two locks ever share a token.
 */
function nextToken(lastToken: bigint, { epoch, partition }: TokenSource): bigint {
  const epochStart = (BigInt(epoch) << 32n) + BigInt(partition);
  return (lastToken > epochStart ? lastToken : epochStart) + BigInt(locksTopicPartitions);
}

function claimRecord(claim: ClaimRef & ClaimTerms, token: bigint): LockRecord {
  const { name, claimId, ttlMs, value, principal, clientId } = claim;
  return { kind: 'claim', name, claimId, token, ttlMs, value, principal, clientId };
}

function hasExpired({ lease }: LockClaimState, nowMs: number): boolean {
  return nowMs >= lease.expiresAtMs;
}

function countClaims({ holder, waiters }: LockState): number {
  return waiters.size + (holder === undefined ? 0 : 1);
}
