/** Puts nodes, counts and times into words. */

/** Reads a list such as `1,3` from a log field. */
export function parseNodes(list = ''): number[] {
  return list === '' ? [] : list.split(',').map(Number);
}

/** Such as "node 1" or "nodes 1, 2 and 3". */
export function formatNodes(nodes: readonly number[]): string {
  const sorted = nodes.toSorted((a, b) => a - b).map(String);
  return `${nodes.length === 1 ? 'node' : 'nodes'} ${formatList(sorted)}`;
}

export function formatList(items: readonly string[]): string {
  // Intl.ListFormat takes tens of milliseconds to load, which would show in the measurements.
  return [items.slice(0, -1).join(', '), ...items.slice(-1)].filter(Boolean).join(' and ');
}

/** Such as "1,234", as in the web console. It avoids Intl for the same reason as `formatList`. */
export function formatCount(count: number): string {
  return String(Math.round(count)).replace(/\B(?=(\d{3})+$)/g, ',');
}

/** Such as "1 record" or "1,234 records". */
export function formatRecords(count: number): string {
  return `${formatCount(count)} ${count === 1 ? 'record' : 'records'}`;
}

/** Such as "0.4 ms", "139 ms" or "2.1 s". */
export function formatMs(ms: number): string {
  if (ms >= 1_000) return `${(ms / 1_000).toFixed(1)} s`;
  return `${ms.toFixed(ms < 9.95 ? 1 : 0)} ms`;
}

export function capitalize(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
