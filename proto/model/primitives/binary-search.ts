/**
 * Returns the first index below `length` for which `isBefore` is false, or `length` if there is none.
 * The indexes for which it is true must all come first, as they do in a sorted list.
 */
export function binarySearch(length: number, isBefore: (index: number) => boolean): number {
  let low = 0;
  let high = length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}
