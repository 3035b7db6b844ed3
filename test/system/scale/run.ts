/** Entry point of `npm run suite -- scale`. */
import { copyFileSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import { type Client, connect } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { evidenceDirectory } from '../../support/evidence.ts';
import { ProcessCluster, type ProcessNode } from '../../support/process-cluster.ts';
import { connections } from './connections.ts';
import { groups } from './groups.ts';
import { partitions } from './partitions.ts';
import { producers } from './producers.ts';
import { patienceMs, type ScaleCase } from './scale-case.ts';
import { transactionalIds } from './transactional-ids.ts';

const cases: Readonly<Record<string, ScaleCase>> = {
  partitions,
  connections,
  groups,
  producers,
  'transactional-ids': transactionalIds,
};

const usage = `Holds one large load after another on three nodes with a 1 GiB heap and default settings, through
a kill of the active controller and a restart of all nodes. Needs Linux, and "ulimit -Hn" of 20,000.

  npm run suite -- scale                           every case at its full size
  npm run suite -- scale partitions --scale 0.1    one case at a tenth of its size

Cases: ${Object.keys(cases).join(', ')}.

Exits with 1 if a node crashed, anything was refused or lost, or there was an election that the test
did not cause. The nodes' logs are saved in test-results.`;

const { values, positionals } = parseToolOptions(usage, {
  options: { scale: { type: 'string', default: '1' } },
  allowPositionals: true,
});
const scale = Number(values.scale);
if (!(scale > 0)) throw new Error(`--scale ${values.scale}: expected a number above 0`);
const chosen = (positionals.length > 0 ? positionals : Object.keys(cases)).map((name) => {
  const scaleCase = cases[name];
  if (scaleCase === undefined)
    throw new Error(`unknown case "${name}"; expected ${Object.keys(cases).join(', ')}`);
  return { name, scaleCase };
});

const gauges = {
  'resident memory (MB)': ['process_resident_memory_bytes', 1e-6],
  'heap (MB)': ['nodejs_heap_size_used_bytes', 1e-6],
  'file descriptors': ['process_open_fds', 1],
  'longest tick (ms of CPU)': ['highwater_tick_cpu_max_seconds', 1_000],
} as const;

async function timed<Result>(name: string, action: () => Promise<Result>): Promise<Result> {
  const startMs = performance.now();
  const result = await action();
  console.log(`  ${name.padEnd(44)}${((performance.now() - startMs) / 1_000).toFixed(1)} s`);
  return result;
}

/** Runs the steps of one case, and collects its figures and violations. */
class ScaleRun {
  readonly violations: string[] = [];
  /** The highest value on any node after any step. */
  readonly peaks = new Map<string, number>();
  readonly #cluster: ProcessCluster;
  readonly #client: Client;

  constructor(cluster: ProcessCluster, client: Client) {
    this.#cluster = cluster;
    this.#client = client;
  }

  /** Only the nodes in `stopped` may be fenced, and each may cause one election of a controller. */
  async step<Result>(
    name: string,
    action: () => Promise<Result>,
    stopped: readonly ProcessNode[] = [],
  ): Promise<Result> {
    const { nodes } = this.#cluster;
    const before = nodes.map(({ logPath }) => statSync(logPath).size);
    const result = await timed(name, action);
    const lines = nodes.flatMap(({ logPath }, at) =>
      readFileSync(logPath).toString('utf8', before[at]).split('\n'),
    );
    const logged = (event: string) => lines.filter((line) => line.includes(`"event":"${event}"`));
    if (logged('quorum-leader').length > stopped.length)
      this.violations.push(`${name}: the controllers held an unplanned election`);
    for (const node of nodes) {
      const isFenced = logged('broker-fenced').some((line) => line.includes(`"broker ${node.id}"`));
      if (isFenced && !stopped.includes(node))
        this.violations.push(`${name}: broker ${node.id} was fenced`);
      if (node.isRunning) await this.#sample(node);
    }
    return result;
  }

  async start(nodes: readonly ProcessNode[]): Promise<void> {
    for (const node of nodes) node.start();
    await Promise.all(nodes.map((node) => node.ready(patienceMs)));
    await until(
      () => this.#client.admin.health(),
      ({ status }) => status === 'healthy',
      'a healthy cluster',
      patienceMs,
    );
  }

  async #sample(node: ProcessNode): Promise<void> {
    const lines = (await (await fetch(`http://${node.http}/metrics`)).text()).split('\n');
    for (const [name, [metric, factor]] of Object.entries(gauges)) {
      const value = Number(lines.find((line) => line.startsWith(`${metric} `))?.split(' ')[1]);
      this.peaks.set(name, Math.max(value * factor, this.peaks.get(name) ?? 0));
    }
  }
}

async function hold(scaleCase: ScaleCase, size: number, cluster: ProcessCluster) {
  await using client = await connect({ brokers: cluster.brokers, logger: false });
  const run = new ScaleRun(cluster, client);
  const load = await run.step('load', () => scaleCase.load({ cluster, client, size }));
  try {
    await run.step('use', () => load.check());
    const leader = cluster.node((await client.admin.describeCluster()).controller ?? 1);
    const failOver = () => leader.kill('SIGKILL').then(() => load.check());
    await run.step(`kill node ${leader.id}, and use`, failOver, [leader]);
    await run.step(`start node ${leader.id}, until healthy`, () => run.start([leader]));
    const restart = async (): Promise<void> => {
      const stop = () => Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
      await timed('stop all nodes', stop);
      await run.start(cluster.nodes);
    };
    await run.step('stop and start all nodes, until healthy', restart, cluster.nodes);
    await run.step('use after the restart', () => load.check());
  } finally {
    await load.close?.();
    for (const [name, peak] of run.peaks) console.log(`  ${name.padEnd(44)}${Math.round(peak)}`);
  }
  return run.violations;
}

/** Writes a script that runs Node with the heap and the file descriptors of the test. */
function limitedNode(directory: string, fileLimit: number | undefined): string {
  const path = join(directory, 'node.sh');
  const limit = fileLimit === undefined ? '' : `ulimit -n ${fileLimit} || exit\n`;
  const script = `#!/bin/sh\n${limit}exec "${process.execPath}" --max-old-space-size=1024 "$@"\n`;
  writeFileSync(path, script, { mode: 0o755 });
  return path;
}

for (const { name, scaleCase } of chosen) {
  const size = Math.ceil(scaleCase.fullSize * scale);
  const fileLimit = scaleCase.fileLimit?.(size);
  console.log(`${size} ${scaleCase.unit}${fileLimit ? `, with ${fileLimit} descriptors` : ''}`);
  const directory = evidenceDirectory(`scale-${name}`);
  const execPath = limitedNode(directory, fileLimit);
  const cluster = await ProcessCluster.start({ nodes: 3, execPath });
  const violations = await hold(scaleCase, size, cluster).catch((error: unknown) => [
    String(error),
  ]);
  for (const { id, logPath, crashes } of cluster.nodes) {
    violations.push(...crashes);
    copyFileSync(logPath, join(directory, `node-${id}.log`));
  }
  await cluster.stop();
  for (const violation of violations) console.log(`FAILED ${violation}`);
  if (violations.length > 0) process.exitCode = 1;
}
