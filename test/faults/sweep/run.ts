/** Entry point of `npm run suite -- sweep`. */
import assert from 'node:assert/strict';
import { copyFile, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { parseToolOptions } from '../../../bench/harness/tool-options.ts';
import type { Client } from '../../../client/index.ts';
import type { ProcessCluster } from '../../support/process-cluster.ts';
import {
  compact,
  expectLoaded,
  type Inventory,
  restart,
  restore,
  takeInventory,
} from './aftermath.ts';
import { runBystander } from './bystander.ts';
import { populate, signIn, startCluster } from './cluster.ts';
import { operations } from './operations.ts';
import { Report } from './report.ts';
import { Sweeper } from './sweeper.ts';

const usage = `Sends every operation of both protocols with the largest and the boundary values to a real
cluster. Then restarts, compacts, backs up and restores it.

  npm run suite -- sweep [options]

  --operations REGEX  Only these operations, such as Kafka/OffsetCommit.
  --cases REGEX       Only the cases whose label matches.
  --one-in N          Only one case in N. Every valid request is still sent.
  --seed N            Selects those cases. Seeds 1 to N cover all of them.
  --max-tick-ms N     The most CPU time that one tick may use (default: 500).
  --requests-only     Stop before the restart.
  --verbose           Print the outcome of every case.`;

const { values: options } = parseToolOptions(usage, {
  options: {
    operations: { type: 'string', default: '' },
    cases: { type: 'string', default: '' },
    'one-in': { type: 'string', default: '1' },
    seed: { type: 'string', default: '1' },
    'max-tick-ms': { type: 'string', default: '500' },
    'requests-only': { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
  },
});
const sample = {
  oneIn: Number(options['one-in']),
  seed: Number(options.seed),
  labels: new RegExp(options.cases),
};
const selected = operations.filter(({ name }) => new RegExp(options.operations).test(name));
assert(
  sample.oneIn >= 1 && Number.isInteger(sample.oneIn + sample.seed),
  '--one-in and --seed take whole numbers',
);
assert(selected.length > 0, `no operation matches ${options.operations}`);
const maxTickMs = Number(options['max-tick-ms']);
assert(maxTickMs > 0, `--max-tick-ms takes a positive number, not "${options['max-tick-ms']}"`);
const report = new Report(options.verbose, maxTickMs);
const directory = await mkdtemp(join(tmpdir(), 'highwater-sweep-'));
const bucketOf = (name: string): string => pathToFileURL(join(directory, name)).href;

async function withCluster<Result>(
  name: string,
  use: (cluster: ProcessCluster) => Promise<Result>,
): Promise<Result> {
  await mkdir(join(directory, name));
  const cluster = await startCluster(bucketOf(name));
  try {
    const result = await use(cluster);
    for (const node of cluster.nodes) await report.checkNode(node);
    return result;
  } finally {
    for (const node of cluster.nodes) {
      report.readLog(node);
      await copyFile(node.logPath, join(directory, `${name}-${node.id}.log`));
    }
    await cluster.stop();
  }
}

/** Resolves to the number of records that the bystander wrote meanwhile. */
async function sendRequests(cluster: ProcessCluster, admin: Client): Promise<number> {
  await using sweeper = new Sweeper(
    cluster.node(1).grpc,
    await populate(cluster, admin),
    report,
    sample,
  );
  await using bystander = await signIn(cluster, 'bystander');
  const stop = new AbortController();
  const written = runBystander(bystander, report, stop.signal);
  for (const operation of selected)
    if (cluster.nodes.every(({ isRunning }) => isRunning)) await sweeper.sweep(operation);
  stop.abort();
  return await written;
}

async function sweepSource(cluster: ProcessCluster): Promise<Inventory | undefined> {
  await using admin = await signIn(cluster, 'admin');
  const written = await sendRequests(cluster, admin);
  if (options['requests-only']) return undefined;
  await report.step('compaction', () => compact(cluster, admin));
  const inventory = await takeInventory(admin);
  assert.equal(inventory.records.get('bystander'), written);
  for (const node of cluster.nodes) await report.checkNode(node);
  await report.step('the restart', () =>
    restart(cluster).then(() => expectLoaded(cluster, inventory)),
  );
  await report.step('compaction after the restart', () => compact(cluster, admin));
  await report.step(
    'the backup',
    async () => void (await admin.admin.backups.create({ timeoutMs: 120_000 })),
  );
  return inventory;
}

await report.step('the sweep', async () => {
  const inventory = await withCluster('source', sweepSource);
  if (inventory === undefined) return;
  report.begin('the restore');
  await withCluster('target', async (cluster) => {
    await restore(cluster, bucketOf('source'));
    await expectLoaded(cluster, inventory);
  });
});
report.printSummary();
if (report.hasFailed) console.log(`The nodes' logs and the buckets are in ${directory}`);
else await rm(directory, { recursive: true });
process.exitCode = report.hasFailed ? 1 : 0;
