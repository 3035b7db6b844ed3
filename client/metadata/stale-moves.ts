/**
 * When a broker that says that it is stale is left. What it tells may be of any age, and a new client has nothing
 * to hold against it: that one searches, without a pause, until a broker in touch has answered or each was tried.
 * Where none of them knows anything, the search begins again after a pause.
 */

/** Outside a search not more often than this: all may be stale. */
const moveMs = 1_000;
/** So long a client that knows its cluster stays with one that it could not leave at once. */
const settledMs = 5_000;

export class StaleMoves {
  /** Empty between two searches, undefined once the last is over. */
  #tried: Set<string> | undefined = new Set();
  #movedMs = Number.NEGATIVE_INFINITY;

  get isSearching(): boolean {
    return this.#tried !== undefined;
  }

  tried(address: string): void {
    this.#tried?.add(address);
  }

  /** A broker has answered; these are all that are known by now. */
  heard(isStale: boolean, addresses: readonly string[], knowsCluster: boolean): void {
    if (isStale && !addresses.every((one) => this.#tried?.has(one))) return;
    this.#tried = knowsCluster ? undefined : new Set();
  }

  /** After how long a stale broker is asked again. 0: it is to be left now, which is counted as done. */
  stayMs(nowMs: number): number {
    const isTooSoon = (this.#tried?.size ?? 0) === 0 && nowMs - this.#movedMs < moveMs;
    if (isTooSoon) return this.isSearching ? moveMs : settledMs;
    this.#movedMs = nowMs;
    return 0;
  }
}
