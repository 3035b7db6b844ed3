/** Turns the figures of `compare` into the chart and table of the performance page. */
import type { BenchOutcome, Presentation } from '../harness/bench.ts';
import { barPanel, colors } from '../harness/chart.ts';
import { formatFigure } from '../harness/figures.ts';

const systems = [
  { name: 'same_client', label: 'Highwater, franz-go', color: colors.blue },
  { name: 'own_client', label: 'Highwater, own client', color: colors.lightBlue },
  { name: 'kafka', label: 'Kafka, franz-go', color: colors.orange },
  { name: 'nats', label: 'NATS, nats.go', color: colors.grey },
];

const charted = {
  produce_MB_per_s: 'Write (MB/s)',
  flushed_produce_MB_per_s: 'Write, flushed before the ack (MB/s)',
  consume_MB_per_s: 'Read (MB/s)',
};

const tabulated = {
  ...charted,
  produce_cpu_s_per_GB_nodes: 'Broker CPU to write (s/GB)',
  consume_cpu_s_per_GB_nodes: 'Broker CPU to read (s/GB)',
  latency_p50_ms: 'Write latency at half load, median (ms)',
  latency_p99_ms: 'Write latency at half load, p99 (ms)',
  transactions_per_s: 'Transactions per second, one producer',
  kill_gap_ms: 'Write stall when the leader is killed (ms)',
};

/** Leaves out whatever was not measured. */
export function presentComparison({ figures }: BenchOutcome): Presentation {
  const bars = (figure: string) =>
    systems.flatMap((system) => {
      const value = figures[`${system.name}_${figure}`];
      return value === undefined ? [] : [{ ...system, value }];
    });
  const measured = (titles: Readonly<Record<string, string>>) =>
    Object.entries(titles).filter(([figure]) => bars(figure).length > 0);
  return {
    panels: measured(charted).map(([figure, title]) => barPanel(title, bars(figure))),
    table: [
      ['', ...systems.map(({ label }) => label)],
      ...measured(tabulated).map(([figure, title]) => [
        title,
        ...systems.map(({ name }) => formatFigure(figures[`${name}_${figure}`])),
      ]),
    ],
  };
}
