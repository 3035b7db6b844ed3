/** Follows the guide to backups three times: kills and wipes a loaded cluster that has default settings. */
import { expect, it, onTestFinished } from 'vitest';
import { until } from '../../broker/testing/cluster-view.ts';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { type Client, connect } from '../../client/index.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';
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
  return { hw, run, [Symbol.asyncDispose]: destroy };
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
  for (let count = 0; ; ) {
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
