import { startAclWorkload } from './acls.ts';
import { startCompactionWorkload } from './compaction.ts';
import { startKafkaWorkload } from './kafka.ts';
import { startLockWorkload } from './locks.ts';
import type { StartWorkload, WorkloadContext, WorkloadReport } from './optional-workload.ts';
import { startQueueWorkload } from './queues.ts';
import { startTieringWorkload } from './tiering.ts';
import { startTransactionWorkload } from './transactions.ts';

/** Keyed by their `--workloads` name. A run has all of them by default. */
export const optionalWorkloads: Readonly<Record<string, StartWorkload>> = {
  kafka: startKafkaWorkload,
  transactions: startTransactionWorkload,
  locks: startLockWorkload,
  queues: startQueueWorkload,
  acls: startAclWorkload,
  compaction: startCompactionWorkload,
  tiering: startTieringWorkload,
};

/** Starts the workloads, and returns a function that finishes them all. */
export async function startWorkloads(
  workloads: Readonly<Record<string, StartWorkload>>,
  context: WorkloadContext,
): Promise<() => Promise<WorkloadReport[]>> {
  const finishers: (() => Promise<WorkloadReport>)[] = [];
  for (const [name, start] of Object.entries(workloads)) {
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
