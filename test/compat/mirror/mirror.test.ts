/** Follows the migration guide from a loaded Apache Kafka, while leaders on both sides and the mirror are killed. */
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import { addKafkaBroker, startKafka } from '../apache-kafka.ts';
import { Java, skipWithout } from '../toolchains.ts';
import { patiently, startMirror } from './support.ts';

/** Both brokers have the coordinators' topics, and the retention is only a default of the brokers. */
const kafkaSettings = [
  'offsets.topic.replication.factor=2',
  'transaction.state.log.replication.factor=2',
  'broker.session.timeout.ms=6000',
  'log.cleaner.backoff.ms=1000',
  'log.retention.ms=-1',
];

/** Returns a function that runs a command of Migration.java, and resolves to its sorted output. */
function startJavaClient(java: Java): (command: string) => Promise<string[]> {
  const child = java.spawn(packagePath('test/compat/mirror/Migration.java'));
  onTestFinished(() => void child.kill('SIGKILL'));
  let log = '';
  child.stderr.on('data', (chunk: Buffer) => {
    log = (log + chunk.toString()).slice(-4_000);
  });
  const output: AsyncIterator<string, undefined> = createInterface(child.stdout)[
    Symbol.asyncIterator
  ]();
  return async (command) => {
    child.stdin.write(`${command}\n`);
    for (const lines: string[] = []; ;) {
      const { value } = await output.next();
      if (value === undefined) throw new Error(`${command} failed: ${log}`);
      if (value === 'done') return lines.sort();
      lines.push(value);
    }
  };
}

async function setUp(context: Parameters<typeof startKafka>[0]) {
  skipWithout(context, 'java', 'javac', 'mvn');
  const java = await Java.install();
  const cluster = await ProcessCluster.start({ nodes: 3 });
  onTestFinished(() => cluster.stop());
  const first = await startKafka(context, java, cluster.directory, kafkaSettings);
  onTestFinished(async () => first[Symbol.asyncDispose]());
  const startSecond = await addKafkaBroker(
    context,
    java,
    cluster.directory,
    first.quorum,
    kafkaSettings,
  );
  let second = startSecond();
  onTestFinished(async () => second[Symbol.asyncDispose]());
  const hw = await connect({ brokers: cluster.brokers, logger: false });
  onTestFinished(() => hw.close());
  const [kafka, highwater] = [first.address, cluster.brokers.join()];
  return {
    cluster,
    hw,
    kafka,
    highwater,
    client: startJavaClient(java),
    mirror: (line: string) => runHighwater(`mirror ${line} --from ${kafka} -b ${highwater}`),
    killKafkaLeader: () => second[Symbol.asyncDispose](),
    restartKafkaLeader() {
      second = startSecond();
    },
  };
}

/** Waits until another 300 offsets of a partition have been copied. */
async function advance({ hw }: Awaited<ReturnType<typeof setUp>>): Promise<void> {
  const end = async (): Promise<number> => {
    const topic = await hw.admin.describeTopic('shop.orders').catch(() => undefined);
    return Math.max(
      0,
      ...(topic?.partitions[0]?.progress.map(({ highWatermark }) => Number(highWatermark)) ?? []),
    );
  };
  const from = await end();
  await expect.poll(end, patiently).toBeGreaterThan(from + 300);
}

async function copyUnderFaults(scene: Awaited<ReturnType<typeof setUp>>) {
  const { cluster, hw, kafka, highwater } = scene;
  const ports = await freePorts(2);
  const line = `--from ${kafka} --topics shop.* --interval 1s --metrics-listen 127.0.0.1`;
  const pair = ports.map((port) => startMirror(`${line}:${port}`, highwater));
  const isActive = async (port: number): Promise<boolean> =>
    /^highwater_mirror_active 1$/m.test(
      await (await fetch(`http://127.0.0.1:${port}/metrics`)).text(),
    );
  await advance(scene);
  await expect
    .poll(() => pair.filter(({ output }) => output.includes('Standing by')).length, patiently)
    .toBe(1);
  await scene.killKafkaLeader();
  await advance(scene);
  scene.restartKafkaLeader();
  const { partitions } = await hw.admin.describeTopic('shop.orders');
  const leader = cluster.nodes.find(({ id }) => id === partitions[0]?.leader);
  await leader?.kill('SIGKILL');
  await advance(scene);
  leader?.start();
  const active = (await Promise.all(ports.map(isActive))).indexOf(true);
  expect(pair[active]?.child.kill('SIGKILL'), 'the active mirror is killed').toBe(true);
  await advance(scene);
  return pair.find(({ child }) => !child.killed);
}

/** The last record of each key, since each side compacts on its own schedule. */
function latestByKey(lines: readonly string[]): Map<string | undefined, string> {
  const offsetOf = (line: string): number => Number(/@(\d+)/.exec(line)?.[1]);
  return new Map(
    lines.toSorted((a, b) => offsetOf(a) - offsetOf(b)).map((line) => [line.split(' ')[1], line]),
  );
}

it('a mirror of Apache Kafka keeps every offset, and a Java group continues on it', {
  timeout: 900_000,
}, async (context) => {
  const scene = await setUp(context);
  const { hw, kafka, highwater, client, mirror } = scene;
  await client(`create ${kafka}`);
  await client(`load ${kafka}`);
  expect(await mirror('check')).toMatchObject({
    code: 0,
    output: expect.stringMatching(
      /shop.log .*retention.ms=-1.*any batch of topic "large"/s,
    ) as unknown,
  });
  expect((await hw.admin.listTopics()).filter(({ isInternal }) => !isInternal)).toEqual([]);
  // Prices are written twice as often as the log, so there are fewer only once Kafka has compacted them.
  const count = async (topic: string) => (await client(`read ${kafka} ${topic}`)).length;
  await expect
    .poll(async () => (await count('shop.log')) > (await count('shop.prices')), patiently)
    .toBe(true);
  const survivor = await copyUnderFaults(scene);
  const before = await client(`consume ${kafka} shop.orders billing 1000`);
  expect((await mirror('promote --topics shop.* --settle 3s')).output).toContain(
    'Nothing was promoted',
  );
  await client('stop');
  await expect
    .poll(async () => (await mirror('status')).output.match(/caught up/g), patiently)
    .toHaveLength(9);
  expect(await mirror('verify')).toMatchObject({ code: 0 });
  expect(await mirror('promote --topics shop.* --settle 1s')).toMatchObject({ code: 0 });
  await expect.poll(() => survivor?.child.exitCode, patiently).toBe(0);

  const orders = await client(`read ${kafka} shop.orders`);
  for (const kind of ['committed', 'none', 'gzip', 'snappy', 'lz4', 'zstd'])
    expect(orders.join()).toMatch(new RegExp(` ${kind}-?\\d`));
  expect(orders.join()).not.toMatch(/aborted|first 4/);
  expect(await client(`read ${highwater} shop.orders`)).toEqual(orders);
  expect(await client(`read ${highwater} shop.log`)).toEqual(
    await client(`read ${kafka} shop.log`),
  );
  const [prices, copies] = [
    await client(`read ${kafka} shop.prices`),
    await client(`read ${highwater} shop.prices`),
  ];
  expect(prices.length, 'Kafka has compacted').toBeLessThan(orders.length / 2);
  expect(latestByKey(copies)).toEqual(latestByKey(prices));
  const after = await client(`consume ${highwater} shop.orders billing 100000000`);
  expect([before.length, [...before, ...after].sort()]).toEqual([1_000, orders]);
  console.log(
    `Both sides have the same ${orders.length} orders. The group read ${after.length} of them after the switch.`,
  );

  await client(`oversize ${kafka}`);
  const stopped = startMirror(`--from ${kafka} --topics large`, highwater);
  await expect
    .poll(() => stopped.output, patiently)
    .toMatch(/has 11000\d+ bytes.*--skip large\/0@1/);
  expect(await mirror('status --topics large')).toMatchObject({ code: 4 });
  stopped.child.kill('SIGTERM');
  startMirror(`--from ${kafka} --topics large --skip large/0@1`, highwater);
  await expect
    .poll(async () => (await mirror('status --topics large')).output, patiently)
    .toContain('caught up');
  expect(
    (await client(`read ${highwater} large`)).map((line) => line.split(' ', 3).join(' ')),
  ).toEqual(['0@0 null before', '0@2 null after']);
  expect(await mirror('verify --topics large')).toMatchObject({ code: 4 });
});
