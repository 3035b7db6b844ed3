/** Finds moments in lists that are in time order, which can have hundreds of thousands of items. */

export interface Timed {
  readonly atMs: number;
}

/** How many items are at or before this time. */
export function countUntil(items: readonly Timed[], atMs: number): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((items[middle]?.atMs ?? Infinity) <= atMs) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The last item at or before this time. */
export function latestAt<Item extends Timed>(
  items: readonly Item[],
  atMs: number,
): Item | undefined {
  return items[countUntil(items, atMs) - 1];
}
