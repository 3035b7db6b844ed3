/**
 * Checks what the clients of one lock observed, and the log that it guards, against
 * rules lock-grants-are-linearizable, lock-tokens-never-fall and fence-stops-older-tokens.
 */

/** Times are on one clock that all clients share. */
export type LockEvent = { readonly token: bigint } & (
  | { readonly kind: 'granted'; readonly invokedMs: number; readonly completedMs: number }
  /** The client still believed that it held the lock at this time. */
  | { readonly kind: 'held'; readonly atMs: number }
  | { readonly kind: 'expired' }
  | { readonly kind: 'fenced'; readonly partition: number; readonly endOffset: bigint }
  | { readonly kind: 'written' | 'refused'; readonly value: string }
);

export interface GuardedRecord {
  readonly partition: number;
  readonly offset: bigint;
  readonly token: bigint;
  readonly value: string;
}

/** Returns the violations. The records of each partition must be in offset order. */
export function checkLockHistory(
  events: readonly LockEvent[],
  log: readonly GuardedRecord[],
): string[] {
  return [...checkGrants(events), ...checkTokenOrder(log), ...checkWrites(events, log)];
}

/**
 * Token order is the only possible linearization of the grants. It must agree with real time: once
 * a token has been returned, no lower one may be requested or believed to be held.
 */
export function* checkGrants(events: readonly LockEvent[]): Generator<string> {
  const heldUntil = new Map<bigint, number>();
  for (const event of events) if (event.kind === 'held') heldUntil.set(event.token, event.atMs);
  const grants = events
    .filter((event) => event.kind === 'granted')
    .sort((a, b) => Number(a.token - b.token));
  let latest = { token: 0n, atMs: -Infinity };
  for (const [index, { token, invokedMs, completedMs }] of grants.entries()) {
    if (token === grants[index - 1]?.token)
      yield `rule lock-grants-are-linearizable: token ${token} was granted twice`;
    else if (completedMs < latest.atMs)
      yield `rule lock-grants-are-linearizable: token ${latest.token} was in use at ${latest.atMs} ms, but ${token} was granted by ${completedMs} ms`;
    const atMs = heldUntil.get(token) ?? invokedMs;
    if (atMs > latest.atMs) latest = { token, atMs };
  }
}

function* checkTokenOrder(log: readonly GuardedRecord[]): Generator<string> {
  const highest = new Map<number, bigint>();
  for (const { partition, offset, token } of log) {
    const before = highest.get(partition) ?? 0n;
    if (token < before)
      yield `rule lock-tokens-never-fall: token ${token} follows ${before} at ${partition}@${offset}`;
    else highest.set(partition, token);
  }
}

function* checkWrites(
  events: readonly LockEvent[],
  log: readonly GuardedRecord[],
): Generator<string> {
  const values = new Set(log.map(({ value }) => value));
  for (const event of events) {
    if (event.kind === 'written' && !values.has(event.value))
      yield `the acknowledged write ${event.value} is not in the log`;
    if (event.kind === 'refused' && values.has(event.value))
      yield `the refused write ${event.value} is in the log`;
    if (event.kind !== 'fenced') continue;
    const late = log.find(
      ({ partition, offset, token }) =>
        partition === event.partition && offset >= event.endOffset && token < event.token,
    );
    if (late !== undefined)
      yield `rule fence-stops-older-tokens: token ${late.token} is at ${late.partition}@${late.offset}, but ${event.token} fenced at ${event.endOffset}`;
  }
}
