/** Number formatting for display. */

/** 1234567 → 1,234,567 */
export function formatCount(value: number): string {
  return Math.round(value)
    .toString()
    .replace(/\B(?=(\d{3})+(?!\d))/g, ',');
}

/** 950, 12k, 4.5M */
export function formatCompact(value: number): string {
  if (value < 1_000) return String(Math.round(value));
  if (value < 1_000_000) return `${roundForDisplay(value / 1_000)}k`;
  return value < 1e9 ? `${roundForDisplay(value / 1e6)}M` : `${roundForDisplay(value / 1e9)}G`;
}

export function formatBytes(value: number): string {
  if (value < 1_000) return `${Math.round(value)} B`;
  if (value < 1e6) return `${roundForDisplay(value / 1e3)} kB`;
  return value < 1e9 ? `${roundForDisplay(value / 1e6)} MB` : `${roundForDisplay(value / 1e9)} GB`;
}

export function formatDuration(value: number | undefined): string {
  if (value === undefined) return '–';
  if (value < 10) return `${value.toFixed(1)} ms`;
  return value < 1_000 ? `${Math.round(value)} ms` : `${(value / 1_000).toFixed(1)} s`;
}

/** Like `formatDuration`, for times that can reach days: 45.0 s, 12 min, 3.5 h, 2.0 d */
export function formatAge(ms: number): string {
  if (ms < 60_000) return formatDuration(ms);
  if (ms < 3_600_000) return `${roundForDisplay(ms / 60_000)} min`;
  const hours = ms / 3_600_000;
  return hours < 48 ? `${roundForDisplay(hours)} h` : `${roundForDisplay(hours / 24)} d`;
}

/** "1 topic", "3 topics" */
export function plural(value: number, singular: string, pluralForm = `${singular}s`): string {
  return `${formatCount(value)} ${value === 1 ? singular : pluralForm}`;
}

/** Formats a group's total lag. Null entries are partitions whose lag is unknown. */
export function formatGroupLag(lags: readonly (string | null)[]): string {
  if (lags.length === 0) return 'nothing committed';
  const known = lags.reduce((sum, lag) => sum + Number(lag ?? 0), 0);
  const text = `${plural(known, 'record')} behind`;
  if (!lags.includes(null)) return text;
  return known === 0 ? 'lag unknown' : `at least ${text}`;
}

function roundForDisplay(value: number): string {
  return value < 10 ? value.toFixed(1) : String(Math.round(value));
}

export function formatByteRate(bytesPerSecond: number): string {
  return `${formatBytes(bytesPerSecond)}/s`;
}

/** Formats a value, or returns a dash if it is unknown. */
export function formatKnown(value: number | undefined, format: (value: number) => string): string {
  return value === undefined ? '–' : format(value);
}
