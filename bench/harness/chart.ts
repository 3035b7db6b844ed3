/** Draws a column of bar and line charts as one SVG image. Every axis starts at zero. */
import { formatFigure } from './figures.ts';

/** These stay distinct for colour-blind readers. */
export const colors = { blue: '#0072b2', lightBlue: '#56b4e9', orange: '#e69f00', grey: '#8c959f' };

export interface Panel {
  readonly title: string;
  readonly height: number;
  /** SVG elements, positioned relative to the title's baseline. */
  readonly elements: readonly string[];
}

interface Series {
  readonly label: string;
  readonly color: string;
}

const width = 760;
const margin = 16;

export function barPanel(
  title: string,
  bars: ReadonlyArray<Series & { readonly value: number }>,
): Panel {
  const [left, maxLength, rowHeight] = [170, 520, 22];
  const max = Math.max(...bars.map(({ value }) => value));
  const elements = bars.flatMap(({ label, color, value }, row) => {
    const y = 10 + row * rowHeight;
    const length = Math.round((maxLength * value) / max);
    return [
      text(margin, y + 13, label),
      `<rect x="${left}" y="${y}" width="${length}" height="17" fill="${color}"/>`,
      text(left + length + 6, y + 13, formatFigure(value)),
    ];
  });
  return { title, elements, height: 36 + bars.length * rowHeight };
}

/** Plots one value of each line for each of the ascending `seconds`. */
export function linePanel(
  title: string,
  seconds: readonly number[],
  lines: ReadonlyArray<Series & { readonly values: readonly number[] }>,
): Panel {
  const [left, right, top, bottom] = [64, width - 2 * margin, 18, 128];
  const times = axisTicks(seconds.at(-1) ?? 0, 15);
  const levels = axisTicks(Math.max(0, ...lines.flatMap(({ values }) => values)), 5);
  const x = (time: number): number =>
    Math.round(left + ((right - left) * time) / Math.max(...times));
  const y = (value: number): number =>
    Math.round(bottom - ((bottom - top) * value) / Math.max(...levels));
  const elements = [
    ...times.map((time) => text(x(time), bottom + 18, `${time} s`, 'text-anchor="middle"')),
    ...levels.flatMap((level) => [
      `<path d="M${left} ${y(level)}H${right}" stroke="#d8dee4"/>`,
      text(left - 6, y(level) + 4, formatFigure(level), 'text-anchor="end"'),
    ]),
    ...lines.flatMap(({ label, color, values }, index) => {
      const points = values.map((value, at) => `${x(seconds[at] ?? 0)},${y(value)}`);
      return [
        `<polyline points="${points.join(' ')}" fill="none" stroke="${color}" stroke-width="1.5"/>`,
        text(260 + 160 * index, 0, `■ ${label}`, `fill="${color}"`),
      ];
    }),
  ];
  return { title, elements, height: bottom + 52 };
}

/** Returns round values from zero to at least `max`, in at most `maxSteps` steps. */
function axisTicks(max: number, maxSteps: number): number[] {
  const minStep = Math.max(1, max / maxSteps);
  const unit = 10 ** Math.floor(Math.log10(minStep));
  const step = unit * ([1, 2, 5].find((factor) => factor * unit >= minStep) ?? 10);
  return Array.from({ length: Math.max(1, Math.ceil(max / step)) + 1 }, (_, at) => at * step);
}

export function renderChart(panels: readonly Panel[], caption: string): string {
  const body: string[] = [];
  let top = 28;
  for (const { title, elements, height } of panels) {
    body.push(
      `<g transform="translate(0 ${top})">`,
      text(margin, 0, title, 'font-weight="bold"'),
      ...elements,
      '</g>',
    );
    top += height;
  }
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" viewBox="0 0 ${width} ${top + margin}" font-family="sans-serif" font-size="13">`,
    `<title>${escapeXml(panels.map(({ title }) => title).join('; '))}</title>`,
    '<rect width="100%" height="100%" fill="white"/>',
    ...body,
    text(margin, top, caption, 'fill="#57606a"'),
    '</svg>\n',
  ].join('\n');
}

function text(x: number, y: number, content: string, attributes = ''): string {
  return `<text x="${x}" y="${y}" ${attributes}>${escapeXml(content)}</text>`;
}

function escapeXml(content: string): string {
  return content.replaceAll('&', '&amp;').replaceAll('<', '&lt;');
}
