/** Trials that replace the active controller once and return the longest write stall in ms. */

import type { Client } from '../../client/index.ts';
import { until } from '../../tools/testing/cluster-view.ts';
import type { MetadataWriter } from './metadata-writer.ts';
import type { ProcessCluster } from './process-cluster.ts';

export interface TrialContext {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly writers: readonly MetadataWriter[];
  readonly progress: (text: string) => void;
}

/** Kills the active controller and restarts it once another has taken over. */
export async function killTrial(context: TrialContext): Promise<number> {
  const active = await steadyController(context);
  const node = context.cluster.node(active);
  const gap = await measureGap(context, () => node.kill('SIGKILL'));
  node.start();
  await node.ready();
  return reportGap(context, `kill of ${active}`, gap);
}

/** Transfers controller leadership to the next voter. */
export async function transferTrial(context: TrialContext): Promise<number> {
  const active = await steadyController(context);
  const { voters } = await context.client.admin.describeCluster();
  const at = voters.findIndex(({ nodeId: node }) => node === active);
  const to = voters[(at + 1) % voters.length]?.nodeId ?? 0;
  const gap = await measureGap(context, async () => {
    await context.client.admin.transferController(to);
    await waitForController(
      context,
      (controller) => controller === to,
      `node ${to} to become the active controller`,
    );
  });
  return reportGap(context, `transfer from ${active} to ${to}`, gap);
}

async function measureGap(
  { writers }: TrialContext,
  change: () => Promise<unknown>,
): Promise<number> {
  for (const writer of writers) writer.takeLongestGapMs();
  await change();
  await Promise.all(writers.map((writer) => writer.waitForAcks(10)));
  return Math.max(...writers.map((writer) => writer.takeLongestGapMs()));
}

/** Waits until writes are flowing, then returns the active controller. */
async function steadyController(context: TrialContext): Promise<number> {
  await Promise.all(context.writers.map((writer) => writer.waitForAcks(25)));
  return waitForController(context, () => true, 'an active controller');
}

async function waitForController(
  { client }: TrialContext,
  matches: (controller: number) => boolean,
  description: string,
): Promise<number> {
  const { controller } = await until(
    () => client.admin.describeCluster({ timeoutMs: 1_000 }),
    (cluster) => cluster.controller !== undefined && matches(cluster.controller),
    description,
  );
  return controller ?? 0;
}

function reportGap({ progress }: TrialContext, description: string, gap: number): number {
  progress(`${description}: ${gap.toFixed(0)} ms`);
  return gap;
}
