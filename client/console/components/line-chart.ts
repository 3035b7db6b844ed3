/** A themed time series chart. index.html loads uPlot as a global before the modules run. */
import { windowMs } from '../core/time-window.ts';
import { make } from '../dom.ts';
import { themeColour } from '../theme.ts';

export interface ChartLine {
  readonly name: string;
  /** Name of a CSS custom property. */
  readonly colour: string;
  readonly dash?: readonly number[];
  readonly isFilled?: boolean;
}

export interface ChartOptions {
  readonly title: string;
  readonly lines: readonly ChartLine[];
  readonly format: (value: number) => string;
  /** The y axis always extends to at least this value. */
  readonly minRange: number;
}

type Columns = readonly (readonly (number | null)[])[];

const height = 150;

export class LineChart {
  readonly element: HTMLElement;
  readonly #options: ChartOptions;
  readonly #box = make('div', { class: 'chart' });
  readonly #latest = make('span', { class: 'chart-now' }, 'no data yet');
  readonly #resize: ResizeObserver;
  #plot: uPlot | undefined;
  #data: Columns = [];

  constructor(options: ChartOptions) {
    this.#options = options;
    const keys = options.lines.map(({ name, colour: key, dash }) =>
      make(
        'span',
        { class: 'key' },
        make('i', { class: dash === undefined ? 'key-solid' : 'key-dashed', 'data-colour': key }),
        name,
      ),
    );
    this.element = make(
      'figure',
      { class: 'panel figure' },
      make('figcaption', {}, make('h2', {}, options.title), ...keys, this.#latest),
      this.#box,
    );
    this.#resize = new ResizeObserver(() => this.#fitWidth());
    this.#resize.observe(this.#box);
  }

  /** Sets the data: a column of times in seconds, then one column per line. */
  show(data: Columns): void {
    this.#data = data;
    if (this.#plot === undefined) this.#create();
    this.#plot?.setData(data as uPlot.AlignedData);
    const { format, lines } = this.#options;
    const labels = lines.map(({ name }, index) => {
      const value = data[index + 1]?.findLast((point) => point !== null);
      return `${name} ${value === undefined || value === null ? '–' : format(value)}`;
    });
    this.#latest.textContent = labels.join(' · ');
  }

  repaint(): void {
    this.#plot?.destroy();
    this.#plot = undefined;
    if (this.#data.length > 0) this.show(this.#data);
  }

  close(): void {
    this.#resize.disconnect();
    this.#plot?.destroy();
    this.#plot = undefined;
  }

  #fitWidth(): void {
    const width = this.#box.clientWidth;
    if (width > 0) this.#plot?.setSize({ width, height });
  }

  #create(): void {
    const { lines, format, minRange } = this.#options;
    const width = this.#box.clientWidth;
    if (width === 0) return;
    const axis = { stroke: themeColour('--muted'), font: '11px system-ui', ticks: { show: false } };
    const grid = { stroke: themeColour('--line'), width: 1 };
    this.#plot = new uPlot(
      {
        width,
        height,
        legend: { show: false },
        cursor: { show: false },
        padding: [8, 28, 0, 0],
        scales: {
          x: { range: (_plot, min, max) => [max - windowMs((max - min) * 1_000) / 1_000, max] },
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
          { ...axis, grid, size: 58, space: 36, values: (_plot, ticks) => ticks.map(format) },
        ],
        series: [
          {},
          ...lines.map((line) => ({
            label: line.name,
            stroke: themeColour(line.colour),
            width: 2,
            spanGaps: true,
            points: { show: false },
            ...(line.dash === undefined ? {} : { dash: [...line.dash] }),
            ...(line.isFilled === true ? { fill: `${themeColour(line.colour)}33` } : {}),
          })),
        ],
      },
      this.#data as uPlot.AlignedData,
      this.#box,
    );
  }
}

function formatTick(seconds: number): string {
  return new Date(seconds * 1_000).toTimeString().slice(0, 8);
}
