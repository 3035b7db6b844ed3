/** A chart of series over time, with labelled marks. The first line is filled, the second dashed. */
import { useEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';
import { assignRows } from '../core/label-rows.ts';

export interface ChartLine {
  readonly name: string;
  /** Shown after the name in the legend. */
  readonly note?: string;
  /** In order of time. A null value leaves a gap. */
  readonly points: readonly (readonly [ms: number, value: number | null])[];
}

/** A vertical line. `now` is the position of a replay, and has no label. */
export interface ChartMark {
  readonly atMs: number;
  readonly kind: 'fault' | 'recovery' | 'now';
  readonly label: string;
}

interface Props {
  readonly title: string;
  readonly lines: readonly ChartLine[];
  readonly marks: readonly ChartMark[];
  readonly rangeMs: readonly [from: number, to: number];
  /** Whether times are epoch milliseconds, or count from the start of a lesson. */
  readonly clock: 'wall' | 'elapsed';
  readonly format: (value: number) => string;
  /** The y axis always extends to at least this value. */
  readonly minRange: number;
}

const height = 150;
const markColors = { fault: '--bad-text', recovery: '--good-text', now: '--mark' };

export function TimeChart(props: Props) {
  const { title, lines, marks, rangeMs, minRange } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | undefined>(undefined);
  const latest = useRef(props);
  latest.current = props;
  const names = lines.map(({ name }) => name).join();
  const isEmpty = lines.every(({ points }) => points.length < 2);
  useEffect(() => {
    const element = box.current;
    if (element === null) return undefined;
    const options = plotOptions(() => latest.current, element.clientWidth);
    const created = new UPlot(options, [[], ...lines.map(() => [])], element);
    const resize = new ResizeObserver(() =>
      created.setSize({ width: element.clientWidth, height }),
    );
    resize.observe(element);
    plot.current = created;
    return () => {
      resize.disconnect();
      created.destroy();
    };
  }, [names]);
  // The canvas does not follow the theme by itself.
  const theme = color('--text')();
  useEffect(() => {
    if (isEmpty) return;
    const tables = lines.map(
      ({ points }): UPlot.AlignedData => [
        points.map(([ms]) => ms),
        points.map(([, value]) => value),
      ],
    );
    plot.current?.setData(UPlot.join(tables));
  }, [
    names,
    theme,
    rangeMs[1],
    minRange,
    lines[0]?.points.length,
    marks.map(({ atMs, label }) => atMs + label).join(),
  ]);
  const marked = marks
    .filter(({ atMs, label }) => label !== '' && atMs >= rangeMs[0])
    .map(({ label }) => label);
  return (
    <figure class="panel figure">
      <figcaption>
        <h2>{title}</h2>
        {lines.map(({ name, note }, index) => (
          <span key={name} class="key">
            <i
              class={index === 1 ? 'key-dashed' : 'key-solid'}
              data-colour={`--series-${index + 1}`}
            />
            {name} {note}
          </span>
        ))}
      </figcaption>
      <div
        class="chart"
        ref={box}
        data-waiting={isEmpty}
        role="img"
        aria-label={[title, ...marked].join('; ')}
      />
    </figure>
  );
}

/** The colour is read on every draw, so that the chart follows the theme. */
function color(name: string, alpha = ''): () => string {
  return () => getComputedStyle(document.documentElement).getPropertyValue(name).trim() + alpha;
}

function plotOptions(current: () => Props, width: number): UPlot.Options {
  const { lines, format, clock } = current();
  const formatTime = (ms: number): string =>
    clock === 'wall' ? new Date(ms).toTimeString().slice(0, 8) : `${ms / 1_000} s`;
  const axis = { stroke: color('--muted'), font: '11px system-ui', ticks: { show: false } };
  return {
    width,
    height,
    ms: 1,
    legend: { show: false },
    cursor: { show: false },
    padding: [8, 28, 0, 0],
    hooks: { draw: [(plot) => drawMarks(plot, current().marks)] },
    scales: {
      x: { time: clock === 'wall', range: () => widen(current().rangeMs) },
      y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1, current().minRange)] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        space: clock === 'wall' ? 90 : 50,
        size: 24,
        values: (_plot, ticks) => ticks.map(formatTime),
      },
      {
        ...axis,
        grid: { stroke: color('--line'), width: 1 },
        size: 62,
        space: 36,
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...lines.map(({ name }, index) => ({
        label: name,
        stroke: color(`--series-${index + 1}`),
        width: 2,
        points: { show: false },
        ...(index === 0 && { fill: color('--series-1', '22') }),
        ...(index === 1 && { dash: [6, 4] }),
      })),
    ],
  };
}

/** On an axis without width, uPlot may add ticks until the page runs out of memory. */
function widen([fromMs, toMs]: Props['rangeMs']): [number, number] {
  return [fromMs, Math.max(toMs, fromMs + 1_000)];
}

const labelRows = 7;

/** Draws the lines first, so that none crosses out a label. */
function drawMarks(plot: UPlot, marks: readonly ChartMark[]): void {
  const { ctx, bbox } = plot;
  const scale = UPlot.pxRatio;
  const [gap, end] = [5 * scale, bbox.left + bbox.width];
  ctx.save();
  ctx.font = `600 ${11 * scale}px system-ui`;
  ctx.textBaseline = 'top';
  ctx.textAlign = 'left';
  const shown = marks.flatMap((mark) => {
    const x = Math.round(plot.valToPos(mark.atMs, 'x', true));
    const width = mark.label === '' ? 0 : ctx.measureText(mark.label).width + 2 * gap;
    const left = Math.max(bbox.left, x + width < end ? x : x - width);
    return x >= bbox.left && x <= end + 1 ? [{ ...mark, x, left, right: left + width }] : [];
  });
  const labelled = shown.filter(({ label }) => label !== '');
  const rows = new Map(assignRows(labelled, labelRows).map((row, at) => [labelled[at], row]));
  const topOf = (mark: (typeof shown)[number]) => bbox.top + (rows.get(mark) ?? 0) * 14 * scale;
  ctx.lineWidth = scale;
  for (const mark of shown) {
    ctx.strokeStyle = color(markColors[mark.kind])();
    ctx.setLineDash(mark.kind === 'now' ? [] : [4 * scale, 3 * scale]);
    ctx.beginPath();
    ctx.moveTo(mark.x, topOf(mark));
    ctx.lineTo(mark.x, bbox.top + bbox.height);
    ctx.stroke();
  }
  for (const mark of shown.filter((each) => rows.get(each) !== undefined)) {
    ctx.fillStyle = color('--surface', 'dd')();
    ctx.fillRect(
      mark.left + gap / 2,
      topOf(mark) - scale,
      mark.right - mark.left - gap,
      13 * scale,
    );
    ctx.fillStyle = color(markColors[mark.kind])();
    ctx.fillText(mark.label, mark.left + gap, topOf(mark));
  }
  ctx.restore();
}
