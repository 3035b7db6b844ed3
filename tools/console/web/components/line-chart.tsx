/** A live chart of the last few minutes, on which the cluster's faults are marked. */
import { isFault } from '../../messages.ts';
import { faultLabel } from '../core/fault-story.ts';
import { formatKnown } from '../core/format.ts';
import { windowMs } from '../core/time-window.ts';
import { store } from '../store.ts';
import { type ChartMark, TimeChart } from './time-chart.tsx';

interface ChartProps<Sample> {
  readonly title: string;
  readonly samples: readonly Sample[];
  /** The value of each line, by its name. */
  readonly lines: Readonly<Record<string, (sample: Sample) => number | undefined>>;
  readonly format: (value: number) => string;
  /** The y axis always extends to at least this value. */
  readonly minRange: number;
}

export function LineChart<Sample extends { readonly timestampMs: number }>({
  samples,
  lines,
  ...props
}: ChartProps<Sample>) {
  const last = samples.at(-1);
  const [firstMs, lastMs] = [samples[0]?.timestampMs ?? 0, last?.timestampMs ?? 0];
  return (
    <TimeChart
      {...props}
      lines={Object.entries(lines).map(([name, read]) => ({
        name,
        note: formatKnown(last && read(last), props.format),
        points: samples.map((sample) => [sample.timestampMs, read(sample) ?? null]),
      }))}
      marks={faultMarks()}
      rangeMs={[Math.min(firstMs, lastMs - windowMs(lastMs - firstMs)), lastMs]}
      clock="wall"
    />
  );
}

/** `highwater dev` knows the faults that it injected. Elsewhere, a fence is the first sign of one. */
function faultMarks(): ChartMark[] {
  const { faults } = store.controls;
  if (faults === undefined)
    return store.cluster.events
      .filter(({ kind }) => kind === 'broker-fenced')
      .map(({ timestampMs, subject }) => ({
        atMs: timestampMs,
        kind: 'fault',
        label: `${subject} fenced`,
      }));
  return faults.map((mark) => ({
    atMs: mark.timestampMs,
    kind: isFault(mark.action) ? 'fault' : 'recovery',
    label: faultLabel(mark),
  }));
}
