/** How long the answer to a question on the stream of metadata is waited for. */

const answerMs = 1_000;
/** After failures so many times as long: a handshake and all metadata take time from far away. */
const patienceMax = 8;
/** So long a slow answer speaks of the link: one that a cut held up is not to delay every later failover. */
const slowForMs = 30_000;

export class AnswerPatience {
  /** The last question, and how long its answer was given. */
  #asked = { atMs: 0, dueMs: 0 };
  /** What each slow answer asks for, and until when: a lesser one does not prolong a greater. */
  #slow: { readonly dueMs: number; readonly untilMs: number }[] = [];

  /** Returns within how long the answer is due. */
  asked(atMs: number, failures: number): number {
    this.#slow = this.#slow.filter(({ untilMs }) => atMs < untilMs);
    const wantedMs = Math.max(answerMs * (1 + failures), ...this.#slow.map(({ dueMs }) => dueMs));
    this.#asked = { atMs, dueMs: Math.min(wantedMs, answerMs * patienceMax) };
    return this.#asked.dueMs;
  }

  /** A prompt answer takes nothing back: it may be news that was on its way before the question. */
  answered(nowMs: number): void {
    const tookMs = nowMs - this.#asked.atMs;
    // The timer is overdue as well: this process stood still, which says nothing of the link.
    if (tookMs > this.#asked.dueMs) return;
    const dueMs = 2 * tookMs;
    if (dueMs > answerMs) this.#slow.push({ dueMs, untilMs: nowMs + slowForMs });
  }
}
