/** Samples a cluster once a second, and plots the result. */

import { type BenchResult, spreadOf } from '../../tools/bench/result.ts';
import type { Chart, Series } from '../../tools/lib/report/chart.ts';
import { formatFigure } from '../../tools/lib/report/figures.ts';
import type { ProcessNode } from '../../tools/testing/process-node.ts';
import type { BenchContext } from '../bench.ts';
import { diskMegabytes, diskReadMegabytes, rssAnonMegabytes } from '../harness/machine.ts';
import type { Presentation } from '../harness/presentation.ts';
import type { DriverResult } from '../peers/driver.ts';

const row = 'each_second';

export class Timeline {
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
        this.#context.run.invalid(`cannot sample the nodes: ${String(error)}`),
      );
  }

  /** Resolves once all samples are taken. */
  finish(): Promise<void> {
    return this.#pending;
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
    this.#context.run.record(row, sample);
  }
}

export function presentTimeline(result: BenchResult): Presentation {
  const samples = result.rows.find(({ name }) => name === row)?.samples ?? [];
  const show = (name: string, figure: string) => formatFigure(spreadOf(result, name, figure)?.max);
  const line = (name: string, label: string): Series => ({
    label,
    points: samples.map((sample) => [sample['second'] ?? 0, sample[name] ?? Number.NaN]),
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
      `At full load, with retention deleting and a consumer following, Highwater wrote ${show('full_load', 'first_minute_MB_per_s')} MB/s in the first minute`,
      `and ${show('full_load', 'last_minute_MB_per_s')} MB/s in the last. No node exceeded ${show(row, 'rss_MB')} MB of memory or ${show(row, 'disk_MB')} MB of disk. At half that load, p99 write`,
      `latency was ${show('half_load', 'p99_ms')} ms, and ${show('catch_up', 'p99_ms')} ms while another consumer read a backlog from disk at ${show('catch_up', 'read_MB_per_s')} MB/s.`,
    ].join('\n'),
  };
}
