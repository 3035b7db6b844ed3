/**
 * When a broker that says that it is stale is left. What it tells may be of any age, and a new client has nothing
 * to hold against it: that one searches, without a pause, until a broker in touch has answered or each was tried.
 */

/** After the search not more often than this: all may be stale. */
const moveMs = 1_000;

export class StaleMoves {
  /** Undefined once the search is over. */
  #tried: Set<string> | undefined = new Set();
  #movedMs = Number.NEGATIVE_INFINITY;

  get isSearching(): boolean {
    return this.#tried !== undefined;
  }

  tried(address: string): void {
    this.#tried?.add(address);
  }

  /** A broker has answered; these are all that are known by now. */
  heard(isStale: boolean, addresses: readonly string[]): void {
    if (!isStale || addresses.every((one) => this.#tried?.has(one))) this.#tried = undefined;
  }

  /** True, and counted as done, if a stale broker is to be left now. */
  moves(nowMs: number): boolean {
    if (!this.isSearching && nowMs - this.#movedMs < moveMs) return false;
    this.#movedMs = nowMs;
    return true;
  }
}
