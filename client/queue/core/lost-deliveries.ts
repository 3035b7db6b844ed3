/**
 * Decides which failed requests a worker remembers for one partition, until a leader has heard of them.
 *
 * A new leader keeps the records of a forgotten delivery for the whole grace period, which stops their keys
 * (rule lost-deliveries-are-reported). A failover fails more requests than can be reported, but few of those
 * have reached a leader.
 */

export interface LostDelivery {
  readonly number: number;
  /** False if the request was refused. A broker of version 0.2.0 may say so although it had reserved records. */
  readonly mayHaveRecords: boolean;
}

/** The most that a request can report for one partition. */
const maxLostDeliveries = 8;

/** Adds a failure. If there is no room, a refused request goes first, and of those the latest before this one. */
export function addLostDelivery(
  earlier: readonly LostDelivery[],
  latest: LostDelivery,
): readonly LostDelivery[] {
  if (earlier.length < maxLostDeliveries) return [...earlier, latest];
  const refused = earlier.findLastIndex(({ mayHaveRecords }) => !mayHaveRecords);
  if (refused === -1 && !latest.mayHaveRecords) return earlier;
  return [...earlier.toSpliced(refused, 1), latest];
}
