/** Samples a cluster once a second, and plots the result. */

import type { Chart, Series } from '../../client/cli/report/chart.ts';
import { formatFigure } from '../../client/cli/report/figures.ts';
import type { ProcessNode } from '../../test/support/process-cluster.ts';
import type { BenchContext, BenchOutcome, Presentation } from '../harness/bench.ts';
import { formatFigures } from '../harness/figures.ts';
import { diskMegabytes, diskReadMegabytes, rssAnonMegabytes } from '../harness/machine.ts';
import type { DriverResult } from '../load/driver.ts';

export class Timeline {
  /** Series of equal length, with the time of each sample in `second`. */
  readonly samples: Record<string, number[]> = {};
  readonly #context: BenchContext;
  readonly #nodes: readonly ProcessNode[];
  readonly #startedMs = performance.now();
  #consumeRate = 0;
  #previousDiskRead = 0;
  #pending = Promise.resolve();

  constructor(context: BenchContext, nodes: readonly ProcessNode[]) {
    this.#context = context;
    this.#nodes = nodes;
  }

  /** The MB that all nodes have read from the disk so far. */
  get diskRead(): number {
    return this.#nodes.reduce((sum, { pid }) => sum + diskReadMegabytes(pid), 0);
  }

  onConsumerSample({ megabytesPerSecond }: DriverResult): void {
    this.#consumeRate = megabytesPerSecond;
  }

  /** Takes a sample in the background. */
  onProducerSample(sample: DriverResult): void {
    this.#pending = this.#pending
      .then(() => this.#sample(sample))
      .catch((error: unknown) =>
        this.#context.invalid(`cannot sample the nodes: ${String(error)}`),
      );
  }

  /** Returns a series' maximum, once all samples are taken. */
  async peak(series: string): Promise<number> {
    await this.#pending;
    return Math.max(...(this.samples[series] ?? [Number.NaN]));
  }

  async #sample(line: DriverResult): Promise<void> {
    const { diskRead } = this;
    const sample = {
      second: (performance.now() - this.#startedMs) / 1000,
      produce_MB_per_s: line.megabytesPerSecond,
      consume_MB_per_s: this.#consumeRate,
      disk_read_MB_per_s: (diskRead - this.#previousDiskRead) / line.seconds,
      p99_ms: line.p99Ms,
      rss_MB: Math.max(...this.#nodes.map(({ pid }) => rssAnonMegabytes(pid))),
      disk_MB: Math.max(
        ...(await Promise.all(this.#nodes.map(({ data }) => diskMegabytes([data])))),
      ),
    };
    this.#previousDiskRead = diskRead;
    for (const [series, value] of Object.entries(sample)) (this.samples[series] ??= []).push(value);
    this.#context.progress(formatFigures(sample));
  }
}

export function presentTimeline({ figures, samples }: BenchOutcome): Presentation {
  const seconds = samples['second'] ?? [];
  const show = (key: string): string => formatFigure(figures[key]);
  const line = (name: string, label: string): Series => ({
    label,
    points: (samples[name] ?? []).map((value, at) => [seconds[at] ?? 0, value]),
  });
  const chart = (title: string, ...series: Series[]): Chart => ({
    kind: 'lines',
    title,
    xUnit: ' s',
    series,
  });
  return {
    charts: [
      chart(
        'Throughput (MB/s)',
        line('produce_MB_per_s', 'producer'),
        line('consume_MB_per_s', 'following consumer'),
        line('disk_read_MB_per_s', 'backlog, from disk'),
      ),
      chart('Write latency (ms)', line('p99_ms', 'p99 of each second')),
      chart('Memory (MB)', line('rss_MB', 'largest node')),
      chart('Disk space (MB)', line('disk_MB', 'largest node')),
    ],
    summary: [
      `At full load, with retention deleting and a consumer following, Highwater wrote ${show('first_minute_MB_per_s')} MB/s in the first minute`,
      `and ${show('last_minute_MB_per_s')} MB/s in the last. No node exceeded ${show('peak_rss_MB')} MB of memory or ${show('peak_disk_MB')} MB of disk. At half that load, p99 write`,
      `latency was ${show('produce_p99_ms')} ms, and ${show('produce_p99_with_catch_up_ms')} ms while another consumer read a backlog from disk at ${show('catch_up_MB_per_s')} MB/s.`,
    ].join('\n'),
  };
}
