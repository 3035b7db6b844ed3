/** "Did you mean" suggestions for mistyped names. */

const maxEditDistance = 2;

/** Returns the closest word within two edits, or else one that `typed` abbreviates or extends. */
export function nearestWord(typed: string, words: readonly string[]): string | undefined {
  const candidates = words
    .map((word) => ({ word, distance: editDistance(typed, word) }))
    .filter(({ distance }) => distance <= maxEditDistance)
    .toSorted((a, b) => a.distance - b.distance);
  return (
    candidates[0]?.word ?? words.find((word) => isPrefix(typed, word) || isPrefix(word, typed))
  );
}

function isPrefix(prefix: string, text: string): boolean {
  return prefix !== '' && text.startsWith(prefix);
}

/** The Levenshtein distance, or Infinity if the lengths alone rule out a match. */
function editDistance(a: string, b: string): number {
  if (Math.abs(a.length - b.length) > maxEditDistance) return Number.POSITIVE_INFINITY;
  let row = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let at = 1; at <= a.length; at++) {
    const next = [at];
    for (let column = 1; column <= b.length; column++) {
      const replaced = (row[column - 1] ?? 0) + (a[at - 1] === b[column - 1] ? 0 : 1);
      next.push(Math.min(replaced, (row[column] ?? 0) + 1, (next[column - 1] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}
