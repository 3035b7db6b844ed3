/**
 * Credit-based flow control: divides a reader's prefetch budget among its fetch streams.
 *
 * Invariant: buffered bytes plus unused credit stay within `maxBytes`, with two exceptions. A
 * broker sends a whole batch even if it exceeds the remaining credit. And while little is buffered,
 * a stream without credit gets an eighth of its share, so that idle streams cannot starve it.
 */
export interface CreditHolder {
  /** Unused credit in bytes. Negative after a batch that exceeded it. */
  readonly credit: number;
  readonly roundTripMs: number;
}

/**
 * Above this round trip, credit is granted in smaller steps. On a long link, holding credit back costs more
 * throughput than the extra messages do.
 */
const distantMs = 10;

/**
 * Tops up the streams that have used half of their share, or a sixteenth if their broker is distant,
 * as far as the budget allows.
 */
export function decideGrants<Stream extends CreditHolder>(
  streams: readonly Stream[],
  maxBytes: number,
  bytesQueued: number,
): readonly { readonly stream: Stream; readonly bytes: number }[] {
  if (streams.length === 0) return [];
  let used = bytesQueued;
  for (const stream of streams) used += Math.max(0, stream.credit);
  let free = maxBytes - used;
  const share = Math.max(1, Math.floor(maxBytes / streams.length));
  const starvedBytes = Math.ceil(share / 8);
  const grants: { stream: Stream; bytes: number }[] = [];
  for (const stream of streams) {
    const wanted = share - stream.credit;
    const isStarved = stream.credit <= 0 && bytesQueued < share;
    const isShort = free <= 0 || (wanted > free && stream.credit > 0);
    const isEarly = stream.roundTripMs > distantMs && Math.min(wanted, free) >= share / 16;
    if (!isEarly && (stream.credit > share / 2 || (isShort && !isStarved))) continue;
    // Repay an overdraft on top of the free budget. A stream left below zero would receive nothing,
    // so nothing would trigger its next grant.
    const debt = Math.max(0, -stream.credit);
    const bytes = Math.max(Math.min(wanted, free + debt), isStarved ? debt + starvedBytes : 1);
    grants.push({ stream, bytes });
    free -= bytes - debt;
  }
  return grants;
}
