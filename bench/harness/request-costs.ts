/** Measures what a cluster's nodes spend per request, which varies less than throughput. */
import { EventEmitter, once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { Figures } from '../../tools/bench/result.ts';
import type { ProcessCluster, ProcessClusterOptions } from '../../tools/testing/process-cluster.ts';
import { cpuSecondsOf, ioCallsOf, stolenCpuSeconds } from './machine.ts';

interface HeapUsage {
  readonly allocatedBytes: number;
  readonly longestPauseMs: number;
}

export interface MeasuredCluster {
  readonly nodes: ReadonlyArray<{ readonly pid: number }>;
  /** Returns each node's usage since the previous call. Only Highwater reports it. */
  readonly readHeaps?: () => Promise<HeapUsage[]>;
}

const probePath = fileURLToPath(new URL('./heap-probe.cjs', import.meta.url));

/** Talks to `heap-probe.cjs` in the nodes of a cluster that was started with `options`. */
export class HeapProbe {
  readonly #responses = new EventEmitter();

  readonly options: Pick<ProcessClusterOptions, 'environment' | 'onMessage'> = {
    environment: { ...process.env, NODE_OPTIONS: `--require ${JSON.stringify(probePath)}` },
    onMessage: (node, usage) => void this.#responses.emit(String(node), usage),
  };

  attach({ brokers, nodes }: ProcessCluster) {
    const readHeaps = (): Promise<HeapUsage[]> =>
      Promise.all(
        nodes.map(async (node) => {
          node.send({});
          const signal = AbortSignal.timeout(30_000);
          return (await once(this.#responses, String(node.id), { signal }))[0] as HeapUsage;
        }),
      );
    return { brokers, nodes, readHeaps };
  }
}

/** Runs a load, and divides the costs of all nodes by its requests and records. */
export async function measureCosts<Result extends { requests: number; records: number }>(
  { nodes, readHeaps }: MeasuredCluster,
  run: () => Promise<Result>,
): Promise<{ readonly result: Result; readonly costs: Figures }> {
  const total = (read: (pid: number) => number): number =>
    nodes.reduce((sum, { pid }) => sum + read(pid), 0);
  await readHeaps?.();
  const [cpuBefore, callsBefore] = [total(cpuSecondsOf), total(ioCallsOf)];
  const stolenBefore = stolenCpuSeconds();
  const result = await run();
  const stolenMs = 1e3 * (stolenCpuSeconds() - stolenBefore);
  const cpuMicros = 1e6 * (total(cpuSecondsOf) - cpuBefore);
  const calls = total(ioCallsOf) - callsBefore;
  const heaps = await readHeaps?.();
  const { records, requests } = result;
  const costs = {
    cpu_us_per_record: cpuMicros / records,
    cpu_us_per_request: cpuMicros / requests,
    io_calls_per_request: calls / requests,
    stolen_cpu_ms: stolenMs,
    ...(heaps && {
      heap_bytes_per_request: heaps.reduce((sum, heap) => sum + heap.allocatedBytes, 0) / requests,
      longest_gc_ms: Math.max(...heaps.map(({ longestPauseMs }) => longestPauseMs)),
    }),
  };
  return { result, costs };
}
