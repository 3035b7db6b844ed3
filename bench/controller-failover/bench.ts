/**
 * Measures how long metadata writes stall when the active controller is killed or transfers
 * leadership, and checks that every acknowledged write is in the Raft log exactly once.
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
import { percentile } from '../harness/rounds.ts';

export const controllerFailoverBench: Bench = {
  name: 'controller-failover',
  purpose: 'Longest gap between acknowledged metadata changes during controller failover.',
  goals: [
    {
      key: 'kill_p99_ms',
      goal: { atMost: 1000 },
      meaning: 'SIGKILL of the active controller, longest gap of any writer',
    },
    {
      key: 'transfer_p99_ms',
      goal: { atMost: 100 },
      meaning: 'longest gap during a leadership transfer',
    },
    {
      key: 'lost',
      goal: { atMost: 0 },
      meaning: 'acknowledged changes missing from a majority of the logs',
    },
    { key: 'doubled', goal: { atMost: 0 }, meaning: 'changes applied more than once' },
  ],
  run: measure,
};

const writersCount = 4;
/** A safe upper bound: about three times the size of one change in the log. */
const maxChangeBytes = 400;
/** The audit needs untrimmed logs, so trials move to a new cluster after this many changes. */
const maxChanges = Math.floor(snapshotSizes.trailingBytes / maxChangeBytes);

interface Trials {
  readonly run: (scene: TrialContext) => Promise<number>;
  readonly wanted: number;
  readonly gapsMs: number[];
}

/** The writers' histories for one cluster, and the result of checking them against its logs. */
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
      clusters: `${clusters.length}, a new one after ${maxChanges} changes`,
      writers: `${writersCount} in the benchmark process, each with one change in flight`,
      changes:
        'topic config updates, with a topic creation every 25th change; acknowledged on commit',
      failures: formatFailures(clusters.flatMap(({ histories }) => histories)),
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
    for (let trials = next(); trials !== undefined && changes() < maxChanges; trials = next())
      trials.gapsMs.push(await trials.run(scene));
    await Promise.all(writers.map((writer) => writer.stop()));
    await client.close();
    return { histories, verdict: await audit(context, cluster, histories) };
  } finally {
    await cluster.stop();
  }
}

/** Kills the nodes so that their logs stop changing, then checks the histories against them. */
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

function formatFailures(histories: readonly MetadataHistory[]): string {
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
