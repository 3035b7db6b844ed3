/** Follows the guide to backups: kills and wipes a loaded cluster that has default settings. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { BackupBucket } from '../../broker/backup/backup-bucket.ts';
import { findPoint, readCatalog } from '../../broker/backup/restore-source.ts';
import { type Client, connect } from '../../client/index.ts';
import { until } from '../../tools/testing/cluster-view.ts';
import { ProcessCluster } from '../../tools/testing/process-cluster.ts';
import { SeededRandom } from '../../tools/testing/virtual/seeded-random.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { Features, timesOf } from '../sim/backup/features.ts';
import { runHighwater } from '../support/backup-commands.ts';
import { Seaweed, s3Credentials, seaweedMissing } from '../support/seaweed.ts';

/** Each round ends at another moment between two recovery points, which are 30 s apart. */
const disasterAgesMs = [27_000, 2_000, 15_000];
/** Large orders fill an object, and so are uploaded long before their invoices. */
const padding = Buffer.alloc(20_000);
const waitMs = 180_000;

async function openCluster(url: string) {
  const environment = { ...process.env, ...s3Credentials };
  const cluster = await ProcessCluster.start({
    nodes: 3,
    settings: { 'remote-storage': url },
    environment,
  });
  const hw = await connect({ brokers: cluster.brokers, logger: false });
  const run = async (line: string): Promise<void> => {
    const { code, output } = await runHighwater(line, {
      ...s3Credentials,
      HIGHWATER_BROKERS: cluster.brokers.join(),
    });
    expect(code, output).toBe(0);
  };
  const destroy = async (): Promise<void> => {
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    // Stopping a cluster also deletes its data directories.
    await Promise.allSettled([cluster.stop(), hw.close()]);
  };
  return { hw, run, nodes: cluster.nodes, [Symbol.asyncDispose]: destroy };
}

function startBilling(hw: Client): void {
  hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' })
    .transform(
      (order, transaction) =>
        void transaction
          .send({ topic: 'invoices', key: order.key, value: '' })
          .catch(() => undefined),
      {
        producer: hw.producer({ transactionalId: 'billing' }),
      },
    )
    .catch(() => undefined);
}

/** Sends about 2 MB a second until the cluster is gone. */
async function sendOrders(hw: Client, round: number): Promise<never> {
  const producer = hw.producer();
  for (let count = 0; ;) {
    const orders = Array.from({ length: 10 }, () => ({
      topic: 'orders',
      key: `${round}-${count++}`,
      value: padding,
    }));
    await Promise.all([
      producer.sendBatch(orders),
      new Promise((resolve) => setTimeout(resolve, 100)),
    ]);
  }
}

async function readKeys(hw: Client, topic: string): Promise<Set<string>> {
  const keys = new Set<string>();
  for await (const { key } of hw.reader({ topic, from: 'earliest', follow: false }))
    keys.add(String(key));
  return keys;
}

async function expectAllInvoiced(hw: Client, round: number): Promise<void> {
  const orders = [...(await readKeys(hw, 'orders'))];
  const findMissing = async () => {
    const invoices = await readKeys(hw, 'invoices');
    return orders.filter((key) => !invoices.has(key));
  };
  const waiting = (await findMissing()).length;
  startBilling(hw);
  await until(
    findMissing,
    ({ length }) => length === 0,
    'every restored order has an invoice',
    waitMs,
  );
  console.log(
    `Disaster ${round}: all ${orders.length} restored orders have an invoice. ${waiting} got theirs after the restore.`,
  );
  expect(orders.filter((key) => key.startsWith(`${round}-`)).length).toBeGreaterThan(100);
}

it.skipIf(seaweedMissing)(
  seaweedMissing ?? 'every restored order gets an invoice',
  { timeout: 900_000 },
  async () => {
    const directory = await scratch();
    onTestFinished(directory.dispose);
    await using server = await Seaweed.start(directory.root);
    const url = server.url('prod');
    for (const [round, ageMs] of [...disasterAgesMs, undefined].entries()) {
      await using cluster = await openCluster(url);
      const { hw, run } = cluster;
      if (round === 0) {
        for (const topic of ['orders', 'invoices'])
          await run(`topic create ${topic} --config remote.storage.enable=true`);
        startBilling(hw);
      } else {
        await run(`storage verify --from ${url}`);
        await run(`cluster restore --from ${url} --take-over --dry-run`);
        await run(`cluster restore --from ${url} --take-over`);
        await expectAllInvoiced(hw, round);
        await run('cluster health --wait');
      }
      if (ageMs === undefined) return await run(`storage verify --from ${url}`);
      const startedMs = Date.now();
      sendOrders(hw, round + 1).catch(() => undefined);
      const isDue = (lastMs: number): boolean =>
        lastMs > startedMs + 5_000 && Date.now() > lastMs + ageMs;
      await until(
        () => hw.admin.backups.list(),
        (points) => points.some(({ startedAtMs }) => isDue(startedAtMs)),
        'the disaster is due',
        waitMs,
      );
    }
  },
);

/** Runs the simulator's workload of schedules, queues and dead jobs in real time. */
function realFeatures() {
  const [failures, reached] = [[] as string[], new Set<string>()];
  const surroundings = {
    random: new SeededRandom(1),
    time: { clock: { wall: () => Date.now() } },
    sleep: (ms: number) => sleep(ms),
    note: () => undefined,
    reach: (goal: string) => void reached.add(goal),
    fail: (rule: string, detail: string) => void failures.push(`${rule}: ${detail}`),
  };
  const plan = { stateTopic: 'clock.state', backsUpLetters: false, hasTenant: false };
  return { features: new Features(surroundings, plan), failures, reached };
}

async function takeToken(hw: Client): Promise<bigint> {
  await using lock = await hw.lock('leader');
  return lock.token;
}

it.skipIf(seaweedMissing)(
  seaweedMissing ?? 'every feature keeps its promise, after nodes were killed under load',
  { timeout: 900_000 },
  async () => {
    const directory = await scratch();
    onTestFinished(directory.dispose);
    await using server = await Seaweed.start(directory.root);
    const url = server.url('prod');
    const { features, failures, reached } = realFeatures();
    onTestFinished(() => features.stop());
    let oldToken: bigint;
    {
      await using old = await openCluster(url);
      for (const topic of ['orders', 'invoices'])
        await old.run(`topic create ${topic} --config remote.storage.enable=true`);
      await features.create(old.hw);
      await old.hw.admin.deleteTopic('old');
      features.start(old.hw);
      startBilling(old.hw);
      sendOrders(old.hw, 1).catch(() => undefined);
      for (const node of old.nodes) {
        await sleep(8_000);
        await node.kill('SIGKILL');
        await sleep(4_000);
        node.start();
      }
      await old.run('backup now');
      await sleep(10_000);
      oldToken = await takeToken(old.hw);
      features.stop();
    }

    await using fresh = await openCluster(url);
    const bucket = new BackupBucket(server.open('prod'));
    onTestFinished(() => bucket.store.close());
    const point = await bucket.readPoint(
      findPoint(await readCatalog(bucket), { timeMs: Infinity }),
    );
    await fresh.run(`cluster restore --from ${url} --take-over`);
    const jobs = await features.checkRestored(fresh.hw, timesOf(point), true);
    await features.resume(fresh.hw, jobs, true);
    await expectAllInvoiced(fresh.hw, 1);
    expect(await takeToken(fresh.hw)).toBeGreaterThan(oldToken);
    expect(failures).toEqual([]);
    expect([...reached]).toEqual(
      expect.arrayContaining([
        'cancellation restored',
        'dead job settled alone',
        'job redriven',
        'queue restored without one of its topics',
        'schedule caught up',
      ]),
    );
    await fresh.run('cluster health --wait');
    await fresh.run(`storage verify --from ${url}`);
  },
);
