import { describe, expect, it } from 'vitest';
import {
  type Chart,
  chartImage,
  chartSvg,
  type Point,
} from '../../../../tools/lib/report/chart.ts';

function lines(points: readonly Point[], isLogarithmic = false): Chart {
  const scale = isLogarithmic && ({ logarithmic: 'y' } as const);
  return { kind: 'lines', title: '', xUnit: '', ...scale, series: [{ label: 'a', points }] };
}

/** The path of the first series. */
const pathOf = (chart: Chart): string =>
  /class="line" d="([^"]*)"/.exec(chartSvg(chart))?.[1] ?? '';

describe('chartSvg', () => {
  it('draws bars in proportion to their values', () => {
    const bars = [100, 50].map((value) => ({ label: 'a', value }));
    const found = chartSvg({ kind: 'bars', title: '', bars }).matchAll(/<rect .*? width="(\d+)"/g);
    const [long = 0, short = 0] = [...found].map(([, width]) => Number(width));
    expect(long / short).toBeCloseTo(2, 1);
  });

  it('spaces the powers of ten evenly on a logarithmic axis', () => {
    const path = pathOf(
      lines(
        [1, 10, 100].map((y, x) => [x, y]),
        true,
      ),
    );
    const [low = 0, middle = 0, high = 0] = [...path.matchAll(/ ([\d.]+)/g)].map(([, y]) =>
      Number(y),
    );
    expect(low - middle).toBeGreaterThan(50);
    expect(middle - high).toBeCloseTo(low - middle, 0);
  });

  it('puts the grid lines of a logarithmic axis at their values, not at the smallest point', () => {
    const chart = lines(
      [
        [0, 83],
        [1, 100],
        [2, 190],
      ],
      true,
    );
    const grid = [
      ...chartSvg(chart).matchAll(/class="grid" d="M\d+ ([\d.]+)H.*?>([\d,]+)<\/text>/g),
    ];
    expect(grid.map(([, , label]) => label)).toEqual(['50', '100', '200']);
    const heights = [...pathOf(chart).matchAll(/ ([\d.]+)/g)].map(([, y]) => Number(y));
    expect(heights[1]).toBe(Number(grid[1]?.[1]));
    expect(heights[0]).toBeLessThan(Number(grid[0]?.[1]));
  });

  it('leaves a gap at a point without a value', () => {
    const path = pathOf(lines([1, 2, Number.NaN, 3, 4].map((y, x) => [x, y])));
    expect(path.replaceAll(/[^A-Z]/g, '')).toBe('MLML');
  });

  it.each([
    ['no points', lines([])],
    ['one point at zero', lines([[0, 0]])],
    ['only zeros on a logarithmic axis', lines([[1, 0]], true)],
    ['a bar of zero', { kind: 'bars', title: '', bars: [{ label: '', value: 0 }] } as const],
  ])('has finite coordinates with %s', (_, chart) => {
    expect(chartSvg(chart)).not.toMatch(/NaN|Infinity/);
  });

  it('escapes all text, also in an image', () => {
    const chart = { kind: 'bars', title: '"<i>', bars: [{ label: '<i>', value: 1 }] } as const;
    expect(chartSvg(chart) + chartImage([chart], ['<i>'])).not.toContain('<i>');
  });
});
