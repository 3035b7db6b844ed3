/** Inline SVG charts for the comparison report. */

import { bucketStartMs, type LatencyBucket } from '../harness/latency-buckets.ts';
import { median } from '../harness/rounds.ts';

export interface Bar {
  readonly label: string;
  readonly values: readonly number[];
}

const labelWidth = 270;
const barsWidth = 520;
const rowHeight = 24;
const titleHeight = 28;
/** The colours differ in lightness as well as hue, for colour-blind readers. */
const ourColour = '#1f6feb';
const theirColour = '#9aa4b2';

/** Draws each median as a bar, with a dot for every sample. */
export function barChart(title: string, bars: readonly Bar[]): string {
  const largest = Math.max(...bars.flatMap(({ values }) => values), 1e-9);
  const height = titleHeight + bars.length * rowHeight;
  const width = labelWidth + barsWidth + 80;
  const rows = bars.map((bar, index) => barRow(bar, titleHeight + index * rowHeight, largest));
  return [
    `<svg viewBox="0 0 ${width} ${height}" role="img" aria-label="${escapeHtml(title)}">`,
    `<text x="0" y="16" font-weight="600">${escapeHtml(title)}</text>`,
    ...rows,
    '</svg>',
  ].join('');
}

function barRow({ label, values }: Bar, top: number, largest: number): string {
  const x = (value: number): number => labelWidth + (value / largest) * barsWidth;
  const middle = median(values);
  const colour = label.startsWith('highwater') ? ourColour : theirColour;
  const dots = values.map(
    (value) =>
      `<circle cx="${x(value).toFixed(1)}" cy="${top + 10}" r="2.5" fill="none" stroke="currentColor"/>`,
  );
  return [
    `<text x="0" y="${top + 14}">${escapeHtml(label)}</text>`,
    `<rect x="${labelWidth}" y="${top + 3}" width="${(x(middle) - labelWidth).toFixed(1)}" height="14" fill="${colour}"/>`,
    ...dots,
    `<text x="${(x(Math.max(...values)) + 8).toFixed(1)}" y="${top + 14}">${middle >= 100 ? Math.round(middle).toLocaleString('en') : middle.toPrecision(3)}</text>`,
  ].join('');
}

interface Curve {
  readonly label: string;
  readonly buckets: readonly LatencyBucket[];
}

const size = { width: 860, height: 300, left: 60, right: 34, top: 30, bottom: 30 } as const;
/** The percentile axis is measured in nines: 0%, 90%, 99%, 99.9%, 99.99%. */
const maxNines = 4;
const colours = ['#1f6feb', '#d9730d', '#1a7f4b', '#9a3fb5'];
const dashes = ['', '6 3', '2 3', '8 3 2 3'];

/** Plots latency by percentile, with a legend. Both axes are logarithmic to show the tail. */
export function percentileChart(title: string, curves: readonly Curve[]): string {
  const latencies = curves.flatMap(({ buckets }) => buckets.map(([bucket]) => upToMs(bucket)));
  const [low, high] = [Math.min(...latencies), Math.max(...latencies)].map(Math.log10);
  const [from, to] = [Math.floor(low ?? 0), Math.ceil(high ?? 1)];
  const x = (nines: number): number =>
    size.left + (Math.min(nines, maxNines) / maxNines) * (size.width - size.left - size.right);
  const y = (ms: number): number =>
    size.height -
    size.bottom -
    ((Math.log10(ms) - from) / (to - from || 1)) * (size.height - size.top - size.bottom);
  const decades = Array.from({ length: to - from + 1 }, (_, index) => 10 ** (from + index));
  const lines = curves.map(({ buckets }, index) => {
    const path = pointsOf(buckets).map(
      ([nines, ms]) => `${x(nines).toFixed(1)},${y(ms).toFixed(1)}`,
    );
    return `<polyline points="${path.join(' ')}" fill="none" stroke="${colourOf(index)}" stroke-width="2" stroke-dasharray="${dashes[index % dashes.length]}"/>`;
  });
  return [
    `<svg viewBox="0 0 ${size.width} ${size.height}" role="img" aria-label="${escapeHtml(title)}">`,
    `<text x="0" y="16" font-weight="600">${escapeHtml(title)}</text>`,
    ...decades.map(
      (ms) =>
        `<line x1="${size.left}" x2="${size.width - size.right}" y1="${y(ms)}" y2="${y(ms)}" stroke="#8884"/><text x="${size.left - 8}" y="${y(ms) + 4}" text-anchor="end">${ms} ms</text>`,
    ),
    ...Array.from(
      { length: maxNines + 1 },
      (_, nines) =>
        `<text x="${x(nines)}" y="${size.height - 8}" text-anchor="middle">${nines === 0 ? '0' : 100 - 10 ** (2 - nines)} %</text>`,
    ),
    ...lines,
    '</svg>',
    `<p>${curves.map(({ label }, index) => legendEntry(label, index)).join(' &emsp; ')}</p>`,
  ].join('');
}

function legendEntry(label: string, index: number): string {
  const dash = dashes[index % dashes.length];
  return `<svg class="key" viewBox="0 0 30 10" aria-hidden="true"><line x1="0" x2="30" y1="5" y2="5" stroke="${colourOf(index)}" stroke-width="3" stroke-dasharray="${dash}"/></svg> ${escapeHtml(label)}`;
}

function colourOf(index: number): string {
  return colours[index % colours.length] ?? 'currentColor';
}

/** Converts buckets to chart points: the percentile in nines, and its latency. */
function pointsOf(buckets: readonly LatencyBucket[]): [nines: number, ms: number][] {
  const total = buckets.reduce((sum, [, count]) => sum + count, 0);
  let below = 0;
  return buckets.map(([bucket, count]) => {
    const nines = -Math.log10(1 - below / total);
    below += count;
    return [nines, upToMs(bucket)];
  });
}

function upToMs(bucket: number): number {
  return bucketStartMs(bucket + 1);
}

export function escapeHtml(text: string): string {
  return text
    .replaceAll('&', '&amp;')
    .replaceAll('<', '&lt;')
    .replaceAll('>', '&gt;')
    .replaceAll('"', '&quot;');
}
