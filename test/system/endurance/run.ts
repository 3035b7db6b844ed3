/** Entry point of `npm run suite -- endurance`. */
import { copyFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { type Client, connect } from '../../../client/index.ts';
import {
  groupsTopic,
  locksTopic,
  queuesTopic,
  transactionsTopic,
} from '../../../proto/metadata/topic-name.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { formatFigure } from '../../../tools/lib/report/figures.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { evidenceDirectory, summarizeViolations } from '../../support/evidence.ts';
import { ProcessCluster, type ProcessNode } from '../../support/process-cluster.ts';
import { clientTls, tlsSettings } from './tls.ts';
import { Traffic } from './traffic.ts';
import { type Gauge, judgeTrend } from './trends.ts';

const usage = `Runs mixed traffic over TLS on three nodes with default settings, while clients, groups, queues
and topics come and go. Node 3 is stopped and killed twelve times each, and the others never. Needs Linux.

  npm run suite -- endurance                one hour
  npm run suite -- endurance --minutes 10   a shorter run, in which not everything can level off

Exits with 1 if a node crashed, a client failed or stalled, a record was lost or duplicated, or a figure
still grew in the last third of the run. The samples and the nodes' logs are saved in test-results.`;

const { values } = parseToolOptions(usage, {
  options: { minutes: { type: 'string', default: '60' } },
});
const minutes = Number(values.minutes);
if (!(minutes > 0)) throw new Error(`--minutes ${values.minutes}: expected a number above 0`);

const restartCount = 24;
const samplesPerRestart = 10;
const MB = 1e6;

const gauges = {
  'resident memory (MB)': { by: 'median', noise: 20 },
  'heap (MB)': { by: 'lowest', noise: 3 },
  'file descriptors': { by: 'median', noise: 20 },
  'closed segments of internal topics (MB)': { by: 'lowest', noise: 2 },
  'metadata stores (MB)': { by: 'lowest', noise: 4 },
  files: { by: 'median', noise: 50 },
  // On a shared machine, the CPU time of the same work varies by a factor of almost two.
  'CPU time of a start after SIGTERM (s)': { by: 'lowest', noise: 1 },
  'CPU time of a start after SIGKILL (s)': { by: 'lowest', noise: 2 },
} as const satisfies Record<string, Gauge>;

const series = new Map<string, { readonly gauge: Gauge; readonly samples: number[] }>();

function record(node: ProcessNode, name: keyof typeof gauges, value = Number.NaN): void {
  const key = `node ${node.id}: ${name}`;
  series.getOrInsert(key, { gauge: gauges[name], samples: [] }).samples.push(value);
}

async function sample(node: ProcessNode, internalIds: readonly string[]): Promise<void> {
  // A scrape can time out on a busy machine.
  const metric = async (name: string): Promise<number> =>
    (await until(
      () => node.metric(name),
      (value) => value !== undefined,
      `the metric ${name}`,
    )) ?? 0;
  record(node, 'resident memory (MB)', (await metric('process_resident_memory_bytes')) / MB);
  record(node, 'heap (MB)', (await metric('nodejs_heap_size_used_bytes')) / MB);
  record(node, 'file descriptors', await metric('process_open_fds'));
  const logs = join(node.data, 'logs');
  const folders = list(logs);
  const internal = folders.filter((folder) => internalIds.some((id) => folder.includes(id)));
  // An active segment grows until it rolls, and only then can it be compacted.
  const closed = internal.flatMap((folder) =>
    list(folder)
      .filter((path) => path.endsWith('.log'))
      .slice(0, -1),
  );
  record(node, 'closed segments of internal topics (MB)', totalBytes(closed) / MB);
  record(
    node,
    'metadata stores (MB)',
    totalBytes(['meta', 'index'].flatMap((store) => list(join(node.data, store)))) / MB,
  );
  record(node, 'files', folders.flatMap(list).length);
}

/** Returns the paths in a directory, or none if it has just been deleted. */
function list(directory: string): string[] {
  try {
    return readdirSync(directory)
      .toSorted()
      .map((name) => join(directory, name));
  } catch {
    return [];
  }
}

function totalBytes(paths: readonly string[]): number {
  return paths.reduce(
    (sum, path) => sum + (statSync(path, { throwIfNoEntry: false })?.size ?? 0),
    0,
  );
}

async function listInternalIds({ admin }: Client): Promise<string[]> {
  const names = [groupsTopic, transactionsTopic, locksTopic, queuesTopic];
  const describe = async (name: string) => (await admin.describeTopic(name)).topicId;
  return until(
    () => Promise.all(names.map(describe)),
    () => true,
    'the internal topics',
    60_000,
  );
}

/** Measures CPU time, which varies less with the machine's load than the time until the node is ready. */
async function restart(node: ProcessNode, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
  await node.kill(signal);
  const startMs = performance.now();
  node.start();
  await node.ready(180_000);
  const seconds = formatFigure((performance.now() - startMs) / 1_000);
  console.log(`node ${node.id} was ready ${seconds} s after its start that followed ${signal}`);
  const cpuSeconds = await node.metric('process_cpu_seconds_total');
  record(node, `CPU time of a start after ${signal} (s)`, cpuSeconds);
}

/**
 * The controller remembers its latest requests and log entries, and loads them when it starts.
 * The traffic alone would take hours to reach those limits, and would show growth until then.
 */
async function fillControllerHistory({ admin }: Client): Promise<void> {
  const name = 'settings';
  await admin.createTopic({ name, partitions: 1 });
  let remaining = 5 * limits.maxRememberedRequests;
  const alter = async (): Promise<void> => {
    while (remaining-- > 0) await admin.alterTopic(name, { 'retention.ms': 60_000 + remaining });
  };
  await Promise.all(Array.from({ length: 32 }, alter));
}

async function run(cluster: ProcessCluster, client: Client): Promise<string[]> {
  await fillControllerHistory(client);
  const traffic = new Traffic(client, cluster.brokers);
  await traffic.start();
  const internalIds = await listInternalIds(client);
  const intervalMs = (minutes * 60_000) / (restartCount * samplesPerRestart);
  const startMs = performance.now();
  try {
    for (let count = 1; count <= restartCount * samplesPerRestart; count++) {
      await sleep(Math.max(0, startMs + count * intervalMs - performance.now()));
      for (const id of [1, 2]) await sample(cluster.node(id), internalIds);
      const round = count / samplesPerRestart;
      if (!Number.isInteger(round)) continue;
      await restart(cluster.node(3), round % 2 === 0 ? 'SIGTERM' : 'SIGKILL');
      if (round % (restartCount / 3) === 0) traffic.requireProgress();
    }
  } finally {
    await traffic.finish();
  }
  console.log(Array.from(traffic.counts, ([name, count]) => `${count} ${name}`).join(', '));
  return [...traffic.violations, ...cluster.nodes.flatMap(({ crashes }) => crashes)];
}

function judgeSeries(): string[] {
  return [...series].flatMap(([name, { gauge, samples }]) => {
    const { thirds, isLevel } = judgeTrend(samples, gauge);
    console.log(
      `${name.padEnd(50)}${thirds.map((figure) => formatFigure(figure).padStart(9)).join('')}`,
    );
    return isLevel ? [] : [`${name} has not levelled off`];
  });
}

const cluster = await ProcessCluster.start({ nodes: 3, settings: tlsSettings });
try {
  await using client = await connect({ brokers: cluster.brokers, tls: clientTls, logger: false });
  const violations = [...(await run(cluster, client)), ...judgeSeries()];
  for (const line of summarizeViolations(violations)) console.log(`FAILED ${line}`);
  if (violations.length > 0) process.exitCode = 1;
} finally {
  const directory = evidenceDirectory(`endurance-${Date.now()}`);
  writeFileSync(join(directory, 'samples.json'), JSON.stringify(Object.fromEntries(series)));
  for (const { id, logPath } of cluster.nodes)
    copyFileSync(logPath, join(directory, `node-${id}.log`));
  await cluster.stop();
}
