/** A time series chart with a filled line and, optionally, a dashed one. */
import { useEffect, useRef } from 'preact/hooks';
import UPlot from 'uplot';
import { windowMs } from '../core/time-window.ts';

interface ChartProps<Sample> {
  readonly title: string;
  readonly samples: readonly Sample[];
  /** The value of each line, by its name. */
  readonly lines: Readonly<Record<string, (sample: Sample) => number | undefined>>;
  readonly format: (value: number) => string;
  /** The y axis always extends to at least this value. */
  readonly minRange: number;
}

const height = 150;

export function LineChart<Sample extends { readonly timestampMs: number }>(
  props: ChartProps<Sample>,
) {
  const { title, samples, lines, format } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | undefined>(undefined);
  const last = samples.at(-1);
  useEffect(() => {
    const element = box.current;
    if (element === null) return undefined;
    const created = new UPlot(plotOptions(props, element.clientWidth), [[], [], []], element);
    const resize = new ResizeObserver(() =>
      created.setSize({ width: element.clientWidth, height }),
    );
    resize.observe(element);
    plot.current = created;
    return () => {
      resize.disconnect();
      created.destroy();
    };
  }, []);
  useEffect(() => {
    if (samples.length < 2) return;
    const columns = Object.values(lines).map((read) =>
      samples.map((sample) => read(sample) ?? null),
    );
    plot.current?.setData([samples.map(({ timestampMs }) => timestampMs / 1_000), ...columns]);
  }, [last]);
  return (
    <figure class="panel figure">
      <figcaption>
        <h2>{title}</h2>
        {Object.entries(lines).map(([name, read], index) => {
          const value = last && read(last);
          return (
            <span key={name} class="key">
              <i
                class={index === 0 ? 'key-solid' : 'key-dashed'}
                data-colour={`--series-${index + 1}`}
              />
              {name} {value === undefined ? '–' : format(value)}
            </span>
          );
        })}
      </figcaption>
      <div class="chart" ref={box} data-waiting={samples.length < 2} />
    </figure>
  );
}

/** The colour is read on every draw, so that the chart follows the theme. */
function color(name: string, alpha = ''): () => string {
  return () => getComputedStyle(document.documentElement).getPropertyValue(name).trim() + alpha;
}

function plotOptions<Sample>(
  { lines, format, minRange }: ChartProps<Sample>,
  width: number,
): UPlot.Options {
  const axis = { stroke: color('--muted'), font: '11px system-ui', ticks: { show: false } };
  const formatTick = (seconds: number): string =>
    new Date(seconds * 1_000).toTimeString().slice(0, 8);
  return {
    width,
    height,
    legend: { show: false },
    cursor: { show: false },
    padding: [8, 28, 0, 0],
    scales: {
      x: {
        range: (_plot, min, max) => [
          Math.min(min, max - windowMs((max - min) * 1_000) / 1_000),
          max,
        ],
      },
      y: { range: (_plot, _min, max) => [0, Math.max(max * 1.1, minRange)] },
    },
    axes: [
      {
        ...axis,
        grid: { show: false },
        space: 90,
        size: 24,
        values: (_plot, ticks) => ticks.map(formatTick),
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
      ...Object.keys(lines).map((label, index) => ({
        label,
        stroke: color(`--series-${index + 1}`),
        width: 2,
        points: { show: false },
        ...(index === 0 ? { fill: color('--series-1', '22') } : { dash: [6, 4] }),
      })),
    ],
  };
}
