/** Draws line and bar charts as SVG. Their colours come from the style sheet in `page.ts`. */
import { formatFigure } from './figures.ts';
import { chartStyle, colorCount, escapeHtml } from './page.ts';

export type Point = readonly [x: number, y: number];

export interface Series {
  readonly label: string;
  /** A point whose `y` is NaN leaves a gap. */
  readonly points: readonly Point[];
  /** By default, the position of the series. Once the colours are used up, lines are dashed. */
  readonly color?: number;
}

/** A labelled vertical line. */
export interface Mark {
  readonly x: number;
  readonly kind: 'fault' | 'phase';
  readonly label: string;
}

export interface LineChart {
  readonly kind: 'lines';
  readonly title: string;
  readonly xUnit: string;
  /** With `steps`, each value holds until the next. `dots` also draws the points of a line. */
  readonly shape?: 'line' | 'steps' | 'dots';
  /** The logarithmic axes. A linear vertical axis starts at zero. */
  readonly logarithmic?: 'y' | 'both';
  readonly series: readonly Series[];
  readonly marks?: readonly Mark[];
}

export interface Bar {
  /** A heading above the bars that share it. */
  readonly group?: string;
  readonly label: string;
  /** NaN if it was not measured. */
  readonly value: number;
  /** Drawn as a whisker over the bar. */
  readonly range?: readonly [from: number, to: number] | undefined;
  readonly color?: number;
}

export interface BarChart {
  readonly kind: 'bars';
  readonly title: string;
  /** A quarter of the usual width, with short figures. */
  readonly isNarrow?: boolean;
  readonly bars: readonly Bar[];
}

export type Chart = LineChart | BarChart;

interface Drawing {
  readonly height: number;
  readonly elements: readonly string[];
}

interface Axis {
  readonly ticks: readonly number[];
  /** The pixel position of a value. */
  at(value: number): number;
}

const width = 860;
const narrowWidth = width / 4;
const titleHeight = 30;
const plot = { left: 56, right: width - 48, top: titleHeight + 4, bottom: 240 };
const rowHeight = 24;
/** The average width of a character, to leave room for text without measuring it. */
const characterWidth = 7;
/** Labels of marks take turns on this many rows, so that close ones do not overlap. */
const markRows = 4;

/** A chart for a page from `htmlPage`. */
export function chartSvg(chart: Chart): string {
  const { height, elements } = draw(chart);
  return `<svg viewBox="0 0 ${widthOf(chart)} ${height}" role="img" aria-label="${escapeHtml(chart.title)}">${elements.join('')}</svg>`;
}

/** An image file with a column of charts, in which narrow ones share a row. */
export function chartImage(charts: readonly Chart[], caption: readonly string[]): string {
  const margin = 16;
  let [left, top, bottom] = [0, margin, margin];
  const groups = charts.map((chart) => {
    const { height, elements } = draw(chart);
    if (left + widthOf(chart) > width) [left, top] = [0, bottom];
    const group = `<g transform="translate(${margin + left} ${top})">${elements.join('\n')}</g>`;
    [left, bottom] = [left + widthOf(chart), Math.max(bottom, top + height + margin)];
    return group;
  });
  const outer = width + 2 * margin;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${outer}" viewBox="0 0 ${outer} ${bottom + (caption.length + 1) * margin}">`,
    `<title>${escapeHtml(charts.map(({ title }) => title).join('; '))}</title>`,
    `<style>${chartStyle}</style><rect class="paper" width="100%" height="100%"/>`,
    ...groups,
    ...caption.map((line, at) => text(margin, bottom + (at + 0.5) * margin, line)),
    '</svg>\n',
  ].join('\n');
}

function draw(chart: Chart): Drawing {
  const { height, elements } = chart.kind === 'lines' ? drawLines(chart) : drawBars(chart);
  return { height, elements: [text(0, 16, chart.title, 'class="title"'), ...elements] };
}

function widthOf(chart: Chart): number {
  return chart.kind === 'bars' && chart.isNarrow === true ? narrowWidth : width;
}

function drawBars(chart: BarChart): Drawing {
  const { bars, isNarrow = false } = chart;
  const [step, format] = isNarrow
    ? [17, ({ value }: Bar) => shortNumber(value)]
    : [rowHeight, formatBar];
  const roomFor = (texts: readonly string[]): number =>
    Math.max(0, ...texts.map(({ length }) => length)) * characterWidth + (isNarrow ? 6 : 12);
  const left = Math.min(0.6 * width, roomFor(bars.map(({ label }) => label)));
  const right = widthOf(chart) - roomFor(bars.map(format)) - (isNarrow ? 14 : 0);
  const max = Math.max(
    ...bars.map(({ value, range }) => range?.[1] ?? (value || 0)),
    Number.MIN_VALUE,
  );
  const x = (value: number): number => Math.round(left + ((value || 0) / max) * (right - left));
  let top = titleHeight - (isNarrow ? 8 : 0);
  const elements = bars.map((bar, index) => {
    const { group, label, value, range, color = 0 } = bar;
    const hasHeading = group !== undefined && group !== bars[index - 1]?.group;
    const heading = hasHeading ? text(0, (top += 22) - 5, group, 'class="group"') : '';
    const [middle, thickness] = [top + step / 2 - 1, Math.round(0.75 * step)];
    const [from, to] = (range ?? [value, value]).map(x) as [number, number];
    top += step;
    return [
      heading,
      text(0, middle + 4, label, 'class="label"'),
      `<rect class="bar c${color % colorCount}" x="${x(0)}" y="${middle - thickness / 2}" width="${Math.max(Number.isNaN(value) ? 0 : 1, x(value) - x(0))}" height="${thickness}"/>`,
      from < to ? `<path class="range" d="M${from} ${middle - 3}v6m0-3H${to}m0-3v6"/>` : '',
      text(to + 6, middle + 4, format(bar)),
    ].join('');
  });
  return { height: top, elements };
}

function formatBar({ value, range }: Bar): string {
  const hasRange = range !== undefined && range[0] < range[1];
  return formatFigure(value) + (hasRange ? ` (${range.map(formatFigure).join('–')})` : '');
}

function drawLines(chart: LineChart): Drawing {
  const points = chart.series
    .flatMap((series) => series.points)
    .filter(([, y]) => !Number.isNaN(y));
  const [minX, maxX] = extent(points.map(([x]) => x));
  const [minY, maxY] = extent(points.map(([, y]) => y).filter((y) => y > 0));
  const x =
    chart.logarithmic === 'both'
      ? logarithmicAxis(minX, maxX, plot.left, plot.right)
      : horizontalAxis(minX, maxX);
  const y = chart.logarithmic
    ? logarithmicAxis(minY, maxY, plot.bottom, plot.top)
    : linearAxis(maxY, chart.shape);
  const legend = drawLegend(chart.series);
  const elements = [
    ...y.ticks.map(
      (value) =>
        `<path class="grid" d="M${plot.left} ${y.at(value)}H${plot.right}"/>${text(plot.left - 8, y.at(value) + 4, shortNumber(value), 'text-anchor="end"')}`,
    ),
    ...x.ticks.map((value) =>
      text(x.at(value), plot.bottom + 18, shortNumber(value) + chart.xUnit, 'text-anchor="middle"'),
    ),
    ...chart.series.map((series, index) =>
      colored(series.color ?? index, drawSeries(series.points, chart.shape, x, y)),
    ),
    ...(chart.marks ?? [])
      .filter((mark) => mark.x >= minX && mark.x <= maxX)
      .sort((a, b) => a.x - b.x)
      .map((mark, index) => drawMark(mark, x.at(mark.x), index % markRows)),
    ...legend.elements,
  ];
  return { height: legend.height, elements };
}

function drawSeries(points: readonly Point[], shape: LineChart['shape'], x: Axis, y: Axis): string {
  let [path, dots, isInLine] = ['', '', false];
  for (const point of points) {
    const [left, top] = [x.at(point[0]), y.at(point[1])];
    if (!Number.isNaN(top)) {
      if (!isInLine) path += `M${left} ${top}`;
      else path += shape === 'steps' ? `H${left}V${top}` : `L${left} ${top}`;
      if (shape === 'dots') dots += `<circle class="dot" cx="${left}" cy="${top}" r="3.5"/>`;
    }
    isInLine = !Number.isNaN(top);
  }
  return `<path class="line" d="${path}"/>${dots}`;
}

function drawLegend(series: readonly Series[]): Drawing {
  let [left, baseline] = [plot.left, plot.bottom + 44];
  const elements = series.map(({ label, color }, index) => {
    const length = 44 + label.length * characterWidth;
    if (left > plot.left && left + length > width) [left, baseline] = [plot.left, baseline + 18];
    const key = colored(color ?? index, `<path class="line" d="M${left} ${baseline - 4}h22"/>`);
    const entry = key + text(left + 28, baseline, label, 'class="label"');
    left = Math.round(left + length);
    return entry;
  });
  return { height: baseline + 8, elements };
}

function drawMark({ kind, label }: Mark, left: number, row: number): string {
  const [shift, anchor] = left > width * 0.7 ? [-5, 'end'] : [5, 'start'];
  const top = plot.top + row * 16;
  return `<g class="mark ${kind}"><line x1="${left}" x2="${left}" y1="${top}" y2="${plot.bottom}"/>${text(left + shift, top + 12, label, `text-anchor="${anchor}"`)}</g>`;
}

function colored(color: number, content: string): string {
  const isDashed = Math.floor(color / colorCount) % 2 === 1;
  return `<g class="c${color % colorCount}${isDashed ? ' dashed' : ''}">${content}</g>`;
}

function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${x}" y="${y}" ${attributes}>${escapeHtml(content)}</text>`;
}

/** Unlike `Math.max(...values)`, it takes any number of values. */
function extent(values: readonly number[]): [min: number, max: number] {
  if (values.length === 0) return [1, 1];
  return [values.reduce((a, b) => Math.min(a, b)), values.reduce((a, b) => Math.max(a, b))];
}

/** About eight round values, from the last one before `min`. */
function horizontalAxis(min: number, max: number): Axis {
  const step = roundUpToNice((max - min || 1) / 8);
  const first = Math.floor(min / step);
  const length = Math.floor(max / step) - first + 1;
  const span = max - first * step || 1;
  return {
    ticks: Array.from({ length }, (_, index) => (first + index) * step),
    at: (value) => between(plot.left, plot.right, (value - first * step) / span),
  };
}

/** Steps are counts, so their grid lines are at whole numbers. */
function linearAxis(max: number, shape: LineChart['shape']): Axis {
  const step = Math.max(roundUpToNice(max / 5), shape === 'steps' ? 1 : 0);
  const steps = Math.ceil(max / step);
  return {
    ticks: Array.from({ length: steps + 1 }, (_, index) => index * step),
    at: (value) => between(plot.bottom, plot.top, value / (steps * step)),
  };
}

/** Has grid lines at the powers of ten, and over a narrow range also at twice and five times those. */
function logarithmicAxis(min: number, max: number, from: number, to: number): Axis {
  const factors = max / min > 50 ? [1] : [1, 2, 5];
  const first = Math.floor(Math.log10(min));
  const candidates = Array.from({ length: Math.log10(max) - first + 2 }, (_, at) =>
    factors.map((factor) => factor * 10 ** (first + at)),
  ).flat();
  const low = candidates.findLast((value) => value <= min) ?? min;
  const high = candidates.find((value) => value >= max && value > low) ?? 10 * low;
  return {
    ticks: candidates.filter((value) => value >= low && value <= high),
    at: (value) => between(from, to, Math.log(Math.max(low, value) / low) / Math.log(high / low)),
  };
}

function between(from: number, to: number, share: number): number {
  return Math.round(10 * (from + (to - from) * share)) / 10;
}

/** Rounds up to 1, 2 or 5 times a power of ten. */
function roundUpToNice(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 5].find((factor) => factor * power >= value) ?? 10);
}

/** Formats a number as, for example, 0.25, 3,400, 50k or 1.2M. */
function shortNumber(value: number): string {
  if (value >= 1e6) return `${formatFigure(value / 1e6)}M`;
  return value >= 1e4 ? `${formatFigure(value / 1e3)}k` : formatFigure(value);
}
