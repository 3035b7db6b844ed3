/**
 * Moves a Kafka Streams application from Apache Kafka, with a mirror that is killed five times.
 * MIRROR_MINUTES sets how long the mirror follows it.
 */
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { readAll } from '../../client/support/records.ts';
import { runHighwater } from '../../support/backup-commands.ts';
import { startKafka } from '../apache-kafka.ts';
import { Java, skipWithout } from '../toolchains.ts';
import { connectKafka, type MirrorProcess, patiently, startMirror } from './support.ts';

const durationMs = Number(process.env['MIRROR_MINUTES'] ?? 1) * 60_000;
const kills = 5;
const words = Array.from({ length: 10 }, (_, index) => `word-${index}`);
const writeEveryMs = 250;
const kafkaSettings = ['log.retention.check.interval.ms=1000', 'log.initial.task.delay.ms=0'];

async function setUp(context: TestContext) {
  skipWithout(context, 'java', 'javac', 'mvn');
  const java = await Java.install();
  const streams = await Java.install(packagePath('docs/examples/kafka/streams/pom.xml'));
  const cluster = await ProcessCluster.start({ nodes: 1 });
  onTestFinished(() => cluster.stop());
  const node = await startKafka(context, java, cluster.directory, kafkaSettings);
  onTestFinished(async () => node[Symbol.asyncDispose]());
  const kafka = await connectKafka(node.address);
  await kafka.createTopic('words', 3, { 'retention.ms': 180_000, 'segment.ms': 10_000 });
  // This retention is shorter than the time that a mirror takes to replace a killed one.
  await kafka.createTopic('trace', 1, { 'retention.ms': 1_000, 'segment.ms': 1_000 });
  await kafka.createTopic('counts');
  const hw = await connect({ brokers: cluster.brokers, logger: false });
  onTestFinished(() => hw.close());
  /** Returns a function that stops the application. Each instance starts without local state. */
  const startApplication = (brokers: string, machine: string) => {
    const source = packagePath('test/compat/mirror/WordCount.java');
    const child = streams.spawn(source, brokers, join(cluster.directory, machine));
    const closed = once(child, 'close');
    let log = '';
    child.stderr.on('data', (chunk: Buffer) => {
      log = (log + chunk.toString()).slice(-10_000);
    });
    context.onTestFailed(() => void process.stderr.write(log));
    onTestFinished(() => void child.kill('SIGKILL'));
    return async (): Promise<void> => {
      child.stdin.end();
      await closed;
    };
  };
  return { kafka, hw, from: node.address, to: cluster.brokers.join(), startApplication };
}

type Scene = Awaited<ReturnType<typeof setUp>>;

async function writeEachWord({ kafka }: Scene): Promise<void> {
  await kafka.producer.send({ topic: 'words', messages: words.map((value) => ({ value })) });
}

/** Resolves to how often each word was written. */
async function writeUntil(scene: Scene, signal: AbortSignal): Promise<number> {
  let rounds = 0;
  for (; !signal.aborted; rounds++)
    await Promise.all([writeEachWord(scene), setTimeout(writeEveryMs)]);
  return rounds;
}

/** Each mirror runs for its share of the time, and until it has copied newer offsets of the application. */
async function mirrorWithKills({ hw, from, to }: Scene): Promise<MirrorProcess[]> {
  const committed = async (): Promise<number> => {
    const group = await hw.groups.describe('count').catch(() => undefined);
    const offsets = group?.partitions.map(({ committedOffset }) => Number(committedOffset ?? 0));
    return offsets?.reduce((sum, offset) => sum + offset, 0) ?? 0;
  };
  const mirrors: MirrorProcess[] = [];
  while (mirrors.length <= kills) {
    mirrors.at(-1)?.child.kill('SIGKILL');
    const mirror = startMirror(`--from ${from} --topics .*`, to);
    mirrors.push(mirror);
    const share = setTimeout(durationMs / (kills + 1));
    await expect.poll(() => mirror.output, patiently).toContain('Mirroring');
    const before = await committed();
    await expect.poll(committed, patiently).toBeGreaterThan(before);
    await share;
  }
  return mirrors;
}

/** Resolves to the committed counts of each word, in order. */
async function readCounts(hw: Client): Promise<number[][]> {
  const records = await readAll(hw, { topic: 'counts', from: 'earliest', follow: false });
  return words.map((word) =>
    records.filter(({ key }) => String(key) === word).map(({ value }) => Number(String(value))),
  );
}

it('a Kafka Streams application counts each word once, although retention overtakes its killed mirror', {
  timeout: durationMs + 900_000,
}, async (context) => {
  const scene = await setUp(context);
  const { kafka, hw, from, to } = scene;
  const mirror = (line: string) => runHighwater(`mirror ${line} --from ${from} -b ${to}`);
  const stopOnKafka = scene.startApplication(from, 'kafka-state');
  const written = new AbortController();
  const [rounds, mirrors] = await Promise.all([
    writeUntil(scene, written.signal),
    mirrorWithKills(scene).finally(() => written.abort()),
  ]);
  await stopOnKafka();
  // The application finds these words only after the switch.
  await writeEachWord(scene);
  const members = async () => (await kafka.admin.describeGroups(['count'])).groups[0]?.members;
  await expect.poll(members, patiently).toEqual([]);
  const status = async () => (await mirror('status')).output;
  await expect.poll(status, patiently).not.toMatch(/behind|open transaction|Problem/);

  const promotion = await mirror('promote --topics .*');
  expect(promotion.code, promotion.output).toBe(0);
  await expect.poll(() => mirrors.at(-1)?.child.exitCode, patiently).toBe(0);
  const log = mirrors.map(({ output }) => output).join('');
  expect(log).not.toContain('is stopped');
  for (const topic of ['trace', 'count-totals-repartition']) {
    expect(log).toContain(`deleted records of topic "${topic}" before they were copied`);
    expect(promotion.output).toContain(`topic "${topic}" starts where its source does`);
  }

  await hw.producer().sendBatch(words.map((value) => ({ topic: 'words', value })));
  const stopHere = scene.startApplication(to, 'highwater-state');
  const total = rounds + 2;
  const lowest = async () => Math.min(...(await readCounts(hw)).map((own) => own.at(-1) ?? 0));
  await expect.poll(lowest, patiently).toBeGreaterThanOrEqual(total);
  await stopHere();
  const eachOnce = Array.from({ length: total }, (_, index) => index + 1);
  expect(await readCounts(hw)).toEqual(words.map(() => eachOnce));
  console.log(`${promotion.output}Each of ${total * words.length} words was counted once.`);
});
