/** The charts of a sweep over settings. */

import type { Chart, Mark, Point } from '../lib/report/chart.ts';
import { colorsFor, labelsFor, settingNames, varies } from './labels.ts';
import { intervalMs } from './load/write-load.ts';
import type { ScenarioRow } from './result.ts';

/** Leaves out the charts for which no row has a figure. */
export function sweepCharts(rows: readonly ScenarioRow[]): Chart[] {
  const scenarios = rows.map(({ scenario }) => scenario);
  const colorOf = colorsFor(scenarios);
  const titles = {
    per_s: 'Records written per second: median and range of the rounds',
    ...(varies(scenarios, 'recordBytes') && { MB_per_s: 'MB written per second' }),
    ack_p50_ms: 'Time to acknowledgement: median (ms)',
    ack_p99_ms: 'Time to acknowledgement: 99th percentile (ms)',
  };
  return Object.entries(titles).flatMap(([figure, title]): Chart[] => {
    const bars = rows.flatMap(({ name, scenario, summary: { [figure]: spread } }) => {
      if (spread === undefined) return [];
      const range = [spread.min, spread.max] as const;
      return { label: name, color: colorOf(scenario), value: spread.median, range };
    });
    return bars.length === 0 ? [] : [{ kind: 'bars', title, bars }];
  });
}

/** Lays the acks levels of each faulty scenario over each other. */
export function faultCharts(all: readonly ScenarioRow[]): Chart[] {
  const rows = all.filter(({ timeline }) => timeline !== undefined);
  const scenarios = rows.map(({ scenario }) => scenario);
  const colorOf = colorsFor(scenarios);
  const label = labelsFor(
    scenarios,
    settingNames.filter((name) => name !== 'acks'),
  );
  return Array.from(new Set(scenarios.map(label)), (name): Chart => {
    const group = rows.filter(({ scenario }) => label(scenario) === name);
    const { fault = 'none' } = group[0]?.scenario ?? {};
    const { fault_from_s: from = 0, fault_to_s: to = 0 } = group[0]?.samples[0] ?? {};
    const marks: Mark[] = [{ x: from, kind: 'fault', label: fault }];
    if (!/kill|cut/.test(fault)) marks.push({ x: to, kind: 'phase', label: 'fault ends' });
    const series = group.map(({ name: row, scenario, timeline = [] }) => ({
      label: row,
      color: colorOf(scenario),
      points: timeline.flatMap((ms, at): Point[] =>
        ms > 0 ? [[(at * intervalMs) / 1e3, ms]] : [],
      ),
    }));
    const title = `Slowest acknowledgement in each tenth of a second with ${name || fault}, first round (ms)`;
    return { kind: 'lines', title, xUnit: ' s', logarithmic: 'y', series, marks };
  });
}
