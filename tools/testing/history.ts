/**
 * Records the outcome of every send to one partition and checks it against the records read back.
 * Values are unique, so each record identifies its send.
 *
 * - Acknowledged records must appear exactly once, at the acknowledged offset, in send order.
 * - `not-written` records must not appear.
 * - `maybe-written` records may appear, at most once.
 */

export type SendOutcome = 'acknowledged' | 'not-written' | 'maybe-written';

export interface FoundRecord {
  readonly offset: bigint;
  readonly value: Buffer;
}

/** The number of acknowledged records, and counts of violations that should all be zero. */
export interface Verdict {
  readonly acknowledged: number;
  readonly lost: number;
  readonly duplicated: number;
  /** Reported as `not-written`, but found. */
  readonly unexpected: number;
  /** Never sent, or found with different bytes. */
  readonly damaged: number;
  /** Found at a different offset than was acknowledged, or out of send order. */
  readonly misplaced: number;
}

interface Sent {
  readonly value: string;
  outcome: SendOutcome;
  offset: bigint | undefined;
}

export class History {
  readonly #sent: Sent[] = [];

  /** Registers a send and returns its value, which starts with an eight-digit sequence number. */
  next(filler: string): string {
    const value = `${String(this.#sent.length).padStart(8, '0')} ${filler}`;
    this.#sent.push({ value, outcome: 'maybe-written', offset: undefined });
    return value;
  }

  acknowledged(value: string, offset: bigint): void {
    const sent = this.#sent[parseSequence(value)];
    if (sent === undefined) return;
    sent.outcome = 'acknowledged';
    sent.offset = offset;
  }

  failed(value: string, outcome: 'not-written' | 'maybe-written'): void {
    const sent = this.#sent[parseSequence(value)];
    if (sent !== undefined) sent.outcome = outcome;
  }

  /** Checks one replica's records, given in offset order. */
  check(found: readonly FoundRecord[]): Verdict {
    const seen = new Map<number, number>();
    const verdict = {
      acknowledged: 0,
      lost: 0,
      duplicated: 0,
      unexpected: 0,
      damaged: 0,
      misplaced: 0,
    };
    let last = -1;
    for (const { offset, value } of found) {
      const text = value.toString();
      const sequence = parseSequence(text);
      const sent = this.#sent[sequence];
      if (sent?.value !== text) {
        verdict.damaged++;
        continue;
      }
      const occurrences = (seen.get(sequence) ?? 0) + 1;
      seen.set(sequence, occurrences);
      if (occurrences > 1) verdict.duplicated++;
      if (sent.outcome === 'not-written') verdict.unexpected++;
      if (sent.outcome !== 'acknowledged' || occurrences > 1) continue;
      if (sent.offset !== offset || sequence < last) verdict.misplaced++;
      last = sequence;
    }
    this.#sent.forEach(({ outcome }, sequence) => {
      if (outcome !== 'acknowledged') return;
      verdict.acknowledged++;
      if (!seen.has(sequence)) verdict.lost++;
    });
    return verdict;
  }

  /** The sequence numbers of acknowledged values that are not in `found`. */
  missing(found: readonly FoundRecord[]): number[] {
    const seen = new Set(found.map(({ value }) => parseSequence(value.toString())));
    return this.#sent.flatMap(({ outcome }, sequence) =>
      outcome === 'acknowledged' && !seen.has(sequence) ? [sequence] : [],
    );
  }
}

function parseSequence(value: string): number {
  return Number.parseInt(value.slice(0, 8), 10);
}
