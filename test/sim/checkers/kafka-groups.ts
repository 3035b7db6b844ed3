/**
 * Checks the responses that the Kafka members of one group receive (rules one-assignment-per-generation,
 * old-generations-cannot-commit, stored-offset-is-latest-commit and one-owner-per-partition).
 */

export type CommitOutcome = 'accepted' | 'rejected' | 'unknown';

interface Attempt {
  outcome: CommitOutcome;
  /** The highest offset that had been sent when the outcome arrived. */
  endedAt: number;
}

export class KafkaGroupChecker {
  readonly #fail: (invariant: string, detail: string) => void;
  readonly #agreed = new Map<string, string>();
  readonly #joins = new Map<string, { sent: number; readonly generations: Set<number> }>();
  /** The highest generation or epoch in which each partition was assigned, and to whom. */
  readonly #owners = new Map<string, { readonly memberId: string; readonly epoch: number }>();
  /** By offset. Every commit has an offset of its own, and they increase in the order of sending. */
  readonly #attempts: Attempt[] = [];
  readonly #lastAccepted = new Map<string, number>();

  constructor(fail: (invariant: string, detail: string) => void) {
    this.#fail = fail;
  }

  /** All members must see the same `value` for a fact about a generation. */
  agree(generation: number, fact: string, value: string): void {
    const key = `the ${fact} of generation ${generation}`;
    const known = this.#agreed.getOrInsert(key, value);
    if (known !== value) this.#fail('group-generations', `${key} is both ${known} and ${value}`);
  }

  joinSent(metadata: string): void {
    this.#joins.getOrInsertComputed(metadata, () => ({ sent: 0, generations: new Set() })).sent++;
  }

  /** A leader received a dynamic member's metadata. Each generation needs a join of its own. */
  joinCounted(metadata: string, generation: number): void {
    const join = this.#joins.get(metadata);
    if (join === undefined || join.generations.add(generation).size > join.sent)
      this.#fail('group-generations', `generation ${generation} began before ${metadata} rejoined`);
  }

  assigned(partition: string, memberId: string, epoch: number): void {
    if (epoch > (this.#owners.get(partition)?.epoch ?? 0))
      this.#owners.set(partition, { memberId, epoch });
  }

  /** A member has owned the partition without a break from epoch `from` to epoch `to`. */
  kept(partition: string, memberId: string, from: number, to: number): void {
    const owner = this.#owners.get(partition);
    if (
      owner !== undefined &&
      owner.memberId !== memberId &&
      owner.epoch > from &&
      owner.epoch <= to
    )
      this.#fail(
        'group-ownership',
        `${owner.memberId} received ${partition} in ${owner.epoch}, but ${memberId} owned it from ${from} to ${to}`,
      );
  }

  /** Starts a commit by a member that owned the partition in `epoch`. Returns the offset to send. */
  beginCommit(
    partition: string,
    memberId: string,
    epoch: number,
  ): { offset: number; end: (outcome: CommitOutcome) => void } {
    const owner = this.#owners.get(partition);
    const attempt: Attempt = { outcome: 'unknown', endedAt: Number.POSITIVE_INFINITY };
    const offset = this.#attempts.push(attempt) - 1;
    const end = (outcome: CommitOutcome): void => {
      attempt.outcome = outcome;
      if (outcome !== 'accepted') return;
      attempt.endedAt = this.#attempts.length - 1;
      this.#lastAccepted.set(partition, Math.max(offset, this.#lastAccepted.get(partition) ?? 0));
      if (owner !== undefined && owner.epoch > epoch && owner.memberId !== memberId)
        this.#fail(
          'group-fencing',
          `${memberId} committed ${partition} in ${epoch}, after ${owner.memberId} received it in ${owner.epoch}`,
        );
    };
    return { offset, end };
  }

  /** The stored offset must come from a commit that was neither rejected nor overwritten. */
  checkFinalOffset(partition: string, offset: number): void {
    const attempt = this.#attempts[offset];
    const last = this.#lastAccepted.get(partition) ?? -1;
    if (attempt?.outcome === 'rejected' || (attempt?.endedAt ?? -1) < last)
      this.#fail(
        'group-offsets',
        `${partition} is at offset ${offset} (${attempt?.outcome}), but ${last} was acknowledged`,
      );
  }
}
