/** Helpers for tests in which queue workers or their leaders fail. */
import { openClient } from '../../../client/client.ts';
import type { Job } from '../../../client/index.ts';
import type { startQueue } from './queue-cluster.ts';

export type QueueFixture = Awaited<ReturnType<typeof startQueue>>;

export const label = (job: Job) => `${job.text()}#${job.attempt}`;
export const numbered = (length: number) => Array.from({ length }, (_, index) => String(index));
/** A handler that never ends. */
export const hang = (_input?: unknown) => new Promise<never>(() => undefined);

/** Connects a client on a host of its own, and collects its warnings by code. */
export async function connectWorker(q: QueueFixture, host: string) {
  const runtime = q.cluster.clientRuntime(host);
  const warnings: Record<string, string> = {};
  const logger = {
    debug: () => undefined,
    info: () => undefined,
    warn({ code = '' }: { code?: string }, message: string) {
      warnings[code] = message;
    },
  };
  const client = await q.run(openClient(runtime, { brokers: q.addresses, logger }));
  return { client, warnings, clock: runtime.clock };
}

/** The leader of partition 0 of the jobs. */
export async function jobLeader(q: QueueFixture): Promise<number> {
  return (await q.run(q.client.admin.describeTopic('jobs'))).partitions[0]?.leader ?? 0;
}

/** Transfers partition 0 of the jobs to another broker. */
export async function moveLeader(q: QueueFixture): Promise<void> {
  const leader = (await jobLeader(q)) === 2 ? 3 : 2;
  await q.run(q.client.admin.electLeader({ topic: 'jobs', partition: 0 }, { leader }));
}
