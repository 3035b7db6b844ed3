/** Renders a lesson as a self-contained HTML page with its verdict, plots and timeline. */

import { type Chart, chartSvg } from '../../client/cli/report/chart.ts';
import { htmlPage, htmlTable, textElement } from '../../client/cli/report/page.ts';
import { explainFailure } from './claims.ts';
import type { LessonOutcome } from './lesson.ts';
import type { Plot, PlotMark } from './recording.ts';

export function reportPage(outcome: LessonOutcome): string {
  const { lesson, summary, holds, elapsedMs, claims, recording } = outcome;
  const checks = claims.map((check) =>
    check.holds
      ? { cells: ['✓', check.claim] }
      : { cells: ['✗', `${check.claim} ${explainFailure(check)}`], className: 'bad' },
  );
  const plots = recording.plots
    .filter((plot) => (plot.kind === 'bars' ? plot.bars.length : plot.series.size) > 0)
    .map((plot) => chartSvg(toChart(plot, recording.marks)));
  const timeline = recording.timeline.map(({ atMs, kind, text }) => ({
    cells: [`${(atMs / 1_000).toFixed(2)} s`, text],
    className: kind,
  }));
  const duration = `Ran with real processes on one machine in ${(elapsedMs / 1_000).toFixed(1)} s.`;
  return htmlPage(`Highwater: ${lesson}`, [
    textElement('h1', lesson),
    textElement('p', summary),
    holds
      ? textElement('p', 'The claim holds.', 'good')
      : textElement('p', 'The claim does not hold.', 'bad'),
    textElement('p', duration, 'dim'),
    htmlTable([], checks),
    ...plots,
    textElement('h2', 'Timeline'),
    htmlTable([], timeline, (column) => column === 0),
  ]);
}

function toChart(plot: Plot, marks: readonly PlotMark[]): Chart {
  const title = `${plot.title} (${plot.unit})`;
  if (plot.kind === 'bars') return { kind: 'bars', title, bars: plot.bars };
  return {
    kind: 'lines',
    title,
    xUnit: ' s',
    shape: plot.shape,
    series: Array.from(plot.series, ([label, points]) => ({
      label,
      points: points.map(([ms, value]) => [ms / 1_000, value]),
    })),
    marks: marks.map(({ atMs, ...mark }) => ({ x: atMs / 1_000, ...mark })),
  };
}
