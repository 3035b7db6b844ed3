import { startKafkaWorkload } from './kafka.ts';
import { startLockWorkload } from './locks.ts';
import type { StartWorkload, WorkloadContext, WorkloadReport } from './optional-workload.ts';
import { startQueueWorkload } from './queues.ts';
import { startTransactionWorkload } from './transactions.ts';

/** The optional workloads, keyed by their `--workloads` name. */
export const optionalWorkloads: Readonly<Record<string, StartWorkload>> = {
  kafka: startKafkaWorkload,
  transactions: startTransactionWorkload,
  locks: startLockWorkload,
  queues: startQueueWorkload,
};

/** Starts the named workloads, and returns a function that finishes them all. */
export async function startWorkloads(
  names: readonly string[],
  context: WorkloadContext,
): Promise<() => Promise<WorkloadReport[]>> {
  const finishers: (() => Promise<WorkloadReport>)[] = [];
  for (const [name, start] of Object.entries(optionalWorkloads)) {
    if (!names.includes(name)) continue;
    const workload = await start({ ...context, random: context.random.fork(name) });
    finishers.push(async () => {
      const { summary, violations } = await workload
        .finish()
        .catch((caught: unknown) => ({ summary: 'did not finish', violations: [String(caught)] }));
      return {
        summary: `${name}: ${summary}`,
        violations: violations.map((text) => `${name}: ${text}`),
      };
    });
  }
  return () => Promise.all(finishers.map((finish) => finish()));
}
