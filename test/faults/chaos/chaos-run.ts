/** One chaos run: start a cluster, inject faults under load, and check the outcome. */

import { mkdtempSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { NetworkDescription } from '../../../tools/testing/network.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { bundleProgram } from '../../support/bundle-program.ts';
import { anyTimestamp } from './faults/clock-faults.ts';
import { replicationFactor } from './faults/fault.ts';
import type { HistoryReport } from './history/checker.ts';
import { type InjectionReport, injectFaults, longRunMinutes } from './injector.ts';
import { LoadedRun, workloadSettings } from './loaded-run.ts';
import { operator } from './logins.ts';
import { optionalWorkloads } from './workloads/catalog.ts';

export interface ChaosOptions {
  readonly seed: string;
  readonly minutes: number;
  readonly log: (line: string) => void;
  /** The names of the optional workloads to add. */
  readonly workloads: readonly string[];
  readonly network?: NetworkDescription;
  /** Restricts the run to these faults. */
  readonly only?: readonly string[];
}

export interface ChaosResult extends InjectionReport {
  readonly report: HistoryReport;
  readonly repairs: Repairs;
  /** One entry per optional workload. */
  readonly summaries: readonly string[];
  /** Empty if the run passed. */
  readonly violations: readonly string[];
}

/** What the nodes have logged about repairs, over all their processes. */
interface Repairs {
  readonly batchRepairs: number;
  readonly batches: number;
  readonly raftLogs: number;
}

/** One more than the replication factor, so that partitions can be reassigned. */
const nodes = replicationFactor + 1;

export async function runChaos(options: ChaosOptions): Promise<ChaosResult> {
  const { seed, minutes, log, only } = options;
  const random = new SeededRandom(seed);
  const workloads = Object.fromEntries(
    Object.entries(optionalWorkloads).filter(([name]) => options.workloads.includes(name)),
  );
  const cluster = await startNodes(options.network ?? 'local');
  await using run = new LoadedRun(cluster, { name: `chaos-${seed}`, random, log, workloads });
  const client = await run.startLoad();
  for (const { name, isInternal } of await client.admin.listTopics())
    if (!isInternal) await client.admin.alterTopic(name, anyTimestamp);
  const injected = await injectFaults({ cluster, client, random, minutes, log, only });
  if (injected.failure !== undefined) run.violations.push(injected.failure);
  const summaries = await run.stopLoad(client);
  const report = await run.audit(client);
  const repairs = countRepairs(run);
  if (repairs.batches === 0 && minutes >= longRunMinutes && only === undefined)
    run.violations.push('inconclusive run: no damaged batch was repaired');
  return { ...injected, report, repairs, violations: run.violations, summaries };
}

function countRepairs(run: LoadedRun): Repairs {
  const sizes = run
    .loggedEvents('batches-repaired')
    .map((line) => Number(/"batches":(\d+)/.exec(line)?.[1] ?? 0));
  return {
    batchRepairs: sizes.length,
    batches: sizes.reduce((sum, size) => sum + size, 0),
    raftLogs: run.loggedEvents('quorum-log-repaired').length,
  };
}

/** Starts nodes that scrub quickly, so that corruption is detected within the run. */
async function startNodes(network: NetworkDescription): Promise<ProcessCluster> {
  const directory = mkdtempSync(join(tmpdir(), 'highwater-chaos-'));
  return ProcessCluster.start({
    nodes,
    directory,
    network,
    readyMs: 180_000,
    program: await bundleProgram(fileURLToPath(new URL('./disk/node.ts', import.meta.url))),
    environment: {
      ...process.env,
      UV_THREADPOOL_SIZE: '16',
      HIGHWATER_SUPER_USER_PASSWORD: operator.password,
    },
    settings: {
      ...workloadSettings(directory),
      'scrub-bytes-per-second': String(8 * 1024 * 1024),
      'auto-repair-after-ms': '20000',
      // Faults are brief and keep recurring, so a default probation would outgrow the run.
      'degrade-after-ms': '2000',
      'probation-ms': '500',
    },
  });
}
