/**
 * Renders line, step and bar charts as inline SVG. Colours come from the page's style sheet, which
 * handles light and dark mode.
 */
import type { BarPlot, LinePlot, Plot, PlotMark } from './recording.ts';

const size = { width: 860, height: 260, left: 64, right: 16, top: 16, bottom: 34 };
const barHeight = 26;
const barLabelWidth = 230;
/** Number of series colours in the style sheet. Further series reuse them. */
export const seriesColors = 6;
const gridLines = 4;
/** Labels of marks take turns on this many rows, so that close ones do not overlap. */
const markRows = 4;

export function plotSvg(plot: Plot, marks: readonly PlotMark[] = []): string {
  return plot.kind === 'lines' ? linesSvg(plot, marks) : barsSvg(plot);
}

/** Escapes text for use in HTML and SVG, including attribute values. */
export function escapeHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}

function linesSvg(plot: LinePlot, marks: readonly PlotMark[]): string {
  const points = [...plot.series.values()].flat();
  const [minMs, maxMs] = timeRange(points.map(([ms]) => ms));
  const maxValue = roundUpToNice(Math.max(...points.map(([, value]) => value), 1));
  const x = (ms: number): number =>
    size.left + ((ms - minMs) / (maxMs - minMs)) * (size.width - size.left - size.right);
  const y = (value: number): number =>
    size.height - size.bottom - (value / maxValue) * (size.height - size.top - size.bottom);
  // For small counts, draw one grid line per integer.
  const lines = plot.shape === 'steps' && maxValue <= 10 ? maxValue : gridLines;
  const rows = Array.from({ length: lines + 1 }, (_, index) => (index * maxValue) / lines);
  const seconds = ticks(minMs / 1_000, maxMs / 1_000);
  const paths = [...plot.series.values()].map(
    (series, index) =>
      `<path class="line s${index % seriesColors}" d="${svgPath(series, plot.shape, { x, y })}"/>`,
  );
  const names = [...plot.series.keys()].map(
    (name, index) => `<span class="key k${index % seriesColors}">${escapeHtml(name)}</span>`,
  );
  return [
    `<svg viewBox="0 0 ${size.width} ${size.height}" role="img" aria-label="${escapeHtml(plot.title)}">`,
    ...rows.map(
      (value) =>
        `<line class="grid" x1="${size.left}" x2="${size.width - size.right}" y1="${y(value)}" y2="${y(value)}"/><text class="tick" x="${size.left - 8}" y="${y(value) + 4}" text-anchor="end">${shortNumber(value)}</text>`,
    ),
    ...seconds.map(
      (second) =>
        `<text class="tick" x="${x(second * 1_000)}" y="${size.height - 12}" text-anchor="middle">${shortNumber(second)} s</text>`,
    ),
    ...paths,
    ...marks
      .filter(({ atMs }) => atMs >= minMs && atMs <= maxMs)
      .sort((a, b) => a.atMs - b.atMs)
      .map((mark, index) => markSvg(mark, Math.round(x(mark.atMs)), index % markRows)),
    '</svg>',
    `<p class="keys">${names.join(' ')}</p>`,
  ].join('');
}

function markSvg({ kind, label }: PlotMark, left: number, row: number): string {
  const [shift, anchor] = left > size.width * 0.7 ? [-5, 'end'] : [5, 'start'];
  const top = size.top + row * 16;
  return `<g class="mark ${kind}"><line x1="${left}" x2="${left}" y1="${top}" y2="${size.height - size.bottom}"/><text x="${left + shift}" y="${top + 12}" text-anchor="${anchor}">${escapeHtml(label)}</text></g>`;
}

function svgPath(
  series: readonly (readonly [ms: number, value: number])[],
  shape: LinePlot['shape'],
  { x, y }: { readonly x: (ms: number) => number; readonly y: (value: number) => number },
): string {
  let path = '';
  for (const [ms, value] of series) {
    const [left, top] = [x(ms).toFixed(1), y(value).toFixed(1)];
    if (path === '') path = `M${left} ${top}`;
    else path += shape === 'steps' ? `H${left}V${top}` : `L${left} ${top}`;
  }
  return path;
}

function barsSvg(plot: BarPlot): string {
  const maxValue = Math.max(...plot.bars.map(({ value }) => value), Number.MIN_VALUE);
  const height = plot.bars.length * barHeight + 8;
  const maxWidth = size.width - barLabelWidth - 110;
  const bars = plot.bars.map(({ label, value }, index) => {
    const top = index * barHeight + 4;
    const width = Math.max(1, (value / maxValue) * maxWidth);
    return `<text class="label" x="${barLabelWidth - 10}" y="${top + 15}" text-anchor="end">${escapeHtml(label)}</text><rect class="bar" x="${barLabelWidth}" y="${top}" width="${width.toFixed(1)}" height="${barHeight - 8}"/><text class="tick" x="${barLabelWidth + width + 8}" y="${top + 14}">${shortNumber(value)} ${escapeHtml(plot.unit)}</text>`;
  });
  return `<svg viewBox="0 0 ${size.width} ${height}" role="img" aria-label="${escapeHtml(plot.title)}">${bars.join('')}</svg>`;
}

/** The time axis: from the first value, rounded down to a second, to the last value. */
function timeRange(values: readonly number[]): [from: number, to: number] {
  const from = values.length === 0 ? 0 : Math.floor(Math.min(...values) / 1_000) * 1_000;
  return [from, Math.max(from + 1, ...values)];
}

/** About eight round values between `from` and `to`. */
function ticks(from: number, to: number): number[] {
  const step = roundUpToNice((to - from) / 8);
  const first = Math.ceil(from / step);
  return Array.from(
    { length: Math.floor(to / step) - first + 1 },
    (_, index) => (first + index) * step,
  );
}

/** Rounds up to 1, 2 or 5 times a power of ten. */
export function roundUpToNice(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  const factor = [1, 2, 5, 10].find((candidate) => candidate * power >= value) ?? 10;
  return factor * power;
}

/** Formats a number as, for example, 0.25, 12, 3400 or 1.2M. */
export function shortNumber(value: number): string {
  if (value >= 1_000_000) return `${Number((value / 1_000_000).toPrecision(3))}M`;
  return String(value >= 100 ? Math.round(value) : Number(value.toPrecision(3)));
}
