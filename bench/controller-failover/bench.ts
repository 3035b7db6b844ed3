/**
 * How long acknowledged metadata changes pause when the active controller is killed or hands over, and
 * whether each of them is in the controllers' logs exactly once.
 */
import { connect } from '../../client/index.ts';
import { snapshotSizes } from '../../controller/raft/timing.ts';
import {
  killTrial,
  type TrialContext,
  transferTrial,
} from '../../test/support/controller-trials.ts';
import { type MetadataHistory, MetadataWriter } from '../../test/support/metadata-writer.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import {
  auditMetadata,
  type MetadataVerdict,
  readQuorumLog,
} from '../../test/support/quorum-audit.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { percentile } from '../harness/statistics.ts';

export const controllerFailoverBench: Bench = {
  name: 'controller-failover',
  purpose: 'Longest gap between acknowledged metadata changes when the active controller goes.',
  goals: [
    {
      key: 'kill_p99_ms',
      goal: { atMost: 1000 },
      meaning: 'SIGKILL of the active controller, longest gap of any writer',
    },
    { key: 'transfer_p99_ms', goal: { atMost: 100 }, meaning: 'planned transfer' },
    { key: 'lost', goal: { atMost: 0 }, meaning: 'acknowledged and not in the logs of a majority' },
    { key: 'doubled', goal: { atMost: 0 }, meaning: 'applied more than once' },
  ],
  run: measure,
};

const writersCount = 4;
/** About three times what a change of the writers takes in the log. */
const changeBytesMax = 400;
/** The audit needs logs that no snapshot has trimmed: after so many changes the trials go on in a new cluster. */
const changesMax = Math.floor(snapshotSizes.trailingBytes / changeBytesMax);

interface Trials {
  readonly run: (scene: TrialContext) => Promise<number>;
  readonly wanted: number;
  readonly gapsMs: number[];
}

/** What the writers of one cluster were told, and what its logs say of that. */
interface Audited {
  readonly histories: readonly MetadataHistory[];
  readonly verdict: MetadataVerdict;
}

async function measure(context: BenchContext): Promise<BenchOutcome> {
  const kills: Trials = { run: killTrial, wanted: context.isQuick ? 15 : 50, gapsMs: [] };
  const transfers: Trials = { run: transferTrial, wanted: context.isQuick ? 20 : 50, gapsMs: [] };
  const next = () => [kills, transfers].find(({ wanted, gapsMs }) => gapsMs.length < wanted);
  const clusters: Audited[] = [];
  while (next() !== undefined) clusters.push(await inNewCluster(context, next));
  const total = (key: keyof MetadataVerdict): number =>
    clusters.reduce((sum, { verdict }) => sum + verdict[key], 0);
  return {
    figures: {
      ...percentiles('kill', kills.gapsMs),
      ...percentiles('transfer', transfers.gapsMs),
      changes: total('acknowledged'),
      lost: total('lost'),
      doubled: total('doubled'),
    },
    samples: { kill_ms: kills.gapsMs, transfer_ms: transfers.gapsMs },
    parity: {
      nodes: '3 controller and 2 broker processes, settings at their defaults',
      clusters: `${clusters.length}, a new one after ${changesMax} changes`,
      writers: `${writersCount} in the process of the bench, each one change after the other`,
      changes:
        'a setting of a topic, each 25th the creation of a topic; acknowledged when committed',
      failures: failuresOf(clusters.flatMap(({ histories }) => histories)),
    },
  };
}

async function inNewCluster(
  context: BenchContext,
  next: () => Trials | undefined,
): Promise<Audited> {
  const directory = await context.freshDirectory('cluster');
  const cluster = await ProcessCluster.start({ nodes: 2, controllers: 3, directory });
  try {
    const client = await connect({ brokers: cluster.brokers });
    const writers = Array.from(
      { length: writersCount },
      (_, index) => new MetadataWriter(client, `writer-${index}`),
    );
    const histories = writers.map(({ history }) => history);
    const changes = (): number =>
      histories.reduce((sum, { set, created }) => sum + set.length + created.length, 0);
    const scene: TrialContext = { cluster, client, writers, progress: context.progress };
    for (let trials = next(); trials !== undefined && changes() < changesMax; trials = next())
      trials.gapsMs.push(await trials.run(scene));
    await Promise.all(writers.map((writer) => writer.stop()));
    await client.close();
    return { histories, verdict: await audit(context, cluster, histories) };
  } finally {
    await cluster.stop();
  }
}

/** The disks are read once nobody writes to them any more. */
async function audit(
  context: BenchContext,
  cluster: ProcessCluster,
  histories: readonly MetadataHistory[],
): Promise<MetadataVerdict> {
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
  const controllers = cluster.nodes.slice(2);
  const logs = await Promise.all(controllers.map(({ data }) => readQuorumLog(data)));
  const verdict = auditMetadata(histories, logs);
  const { acknowledged, disordered, forked } = verdict;
  if (acknowledged === 0) context.invalid('nothing was acknowledged');
  if (disordered > 0) context.invalid(`${disordered} changes are out of order`);
  if (forked > 0) context.invalid(`the logs of the controllers differ at ${forked} indexes`);
  return verdict;
}

function failuresOf(histories: readonly MetadataHistory[]): string {
  const failures = histories.flatMap((history) => [...history.failures]);
  return failures.length === 0
    ? 'none'
    : failures.map(([code, times]) => `${code}: ${times}`).join(', ');
}

function percentiles(name: string, gaps: readonly number[]): Record<string, number> {
  return {
    [`${name}_p50_ms`]: percentile(gaps, 50),
    [`${name}_p99_ms`]: percentile(gaps, 99),
    [`${name}_max_ms`]: Math.max(...gaps),
  };
}
