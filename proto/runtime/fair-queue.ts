/** A party that competes for a resource, such as a principal or a connection. It keeps its own work. */
export interface Contender {
  /** How much it has been served, in the unit of its queue. Meaningful only relative to others. */
  used: number;
}

/**
 * Decides whose turn it is: the waiting contender that has used the least goes next, however much
 * work it has queued. Among equals, the one that has waited longest does.
 *
 * Invariant: a contender that starts to wait is within `maxCredit` and `maxDebt` of the baseline, so
 * idle time cannot be saved up to starve others.
 */
export class FairQueue<Party extends Contender> {
  readonly #maxCredit: number;
  readonly #maxDebt: number;
  readonly #waiting = new Set<Party>();
  #baseline = 0;

  constructor({ maxCredit = 0, maxDebt = Number.POSITIVE_INFINITY } = {}) {
    this.#maxCredit = maxCredit;
    this.#maxDebt = maxDebt;
  }

  /** The usage at which a newcomer starts. */
  get baseline(): number {
    return this.#baseline;
  }

  get waiting(): ReadonlySet<Party> {
    return this.#waiting;
  }

  /** A contender that already waits keeps its place. */
  add(party: Party): void {
    const lead = Math.max(party.used - this.#baseline, -this.#maxCredit);
    party.used = this.#baseline + Math.min(lead, this.#maxDebt);
    this.#waiting.add(party);
  }

  delete(party: Party): void {
    this.#waiting.delete(party);
  }

  /** The eligible contender that goes next. Call `serve` if it does. */
  peek(isEligible?: (party: Party) => boolean): Party | undefined {
    let next: Party | undefined;
    for (const party of this.#waiting)
      if ((next === undefined || party.used < next.used) && isEligible?.(party) !== false)
        next = party;
    return next;
  }

  /** Records that a contender gets its turn. */
  serve(party: Party): void {
    this.#baseline = Math.max(this.#baseline, party.used);
  }

  /** Adds to a contender's usage. The baseline rises too, or a stream of newcomers could starve the contender. */
  charge(party: Party, amount: number): void {
    party.used += amount;
    this.#baseline += amount / Math.max(1, this.#waiting.size);
  }
}
