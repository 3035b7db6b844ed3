/** Measures what idle partitions cost a broker for each record that it delivers to a Kafka consumer. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../client/index.ts';
import { type Bench, type BenchContext, startHighwater } from '../bench.ts';
import { baselinePath, programOf } from '../harness/baseline.ts';
import { cpuSecondsOf } from '../harness/machine.ts';
import { driverProgram, kafkaJars, requireInstalled } from '../peers/locations.ts';

const widths = { narrow: 6, wide: 2_000 };
/** Lets the consumer's next fetch arrive and wait before the next record does. */
const pauseMs = 5;

/** Commands that print a line for each new record of a topic. */
const consumers: Readonly<Record<string, (broker: string, topic: string) => string[]>> = {
  franz: (broker, topic) => [driverProgram, 'tail', '-brokers', broker, '-topic', topic],
  java: (broker, topic) => [
    ...['java', '-cp', join(kafkaJars, '*'), 'org.apache.kafka.tools.consumer.ConsoleConsumer'],
    ...['--bootstrap-server', broker, '--topic', topic],
  ],
  kcat: (broker, topic) => ['kcat', '-C', '-q', '-u', '-b', broker, '-t', topic, '-o', 'end'],
};

export const wideFetchBench: Bench = {
  purpose:
    'Broker CPU per record for Kafka consumers of mostly idle partitions. Set BENCH_BASELINE to a built checkout to compare with it.',
  rows: Object.keys(consumers),
  async measure(context) {
    const { run } = context;
    if (context.rows.includes('franz')) requireInstalled(driverProgram);
    if (context.rows.includes('java')) requireInstalled(kafkaJars);
    await using ours = await startBuild(context, '.');
    await using baseline = baselinePath ? await startBuild(context, baselinePath) : undefined;
    const records = Math.ceil((context.isQuick ? 300 : 1_000) * context.scale);
    for (const row of context.rows) {
      using narrow = await ours.follow(row, 'narrow');
      using wide = await ours.follow(row, 'wide');
      using before = await baseline?.follow(row, 'wide');
      const contenders = {
        [`${row}_narrow`]: () => narrow.measure(records),
        [`${row}_wide`]: () => wide.measure(records),
        ...(before && { [`${row}_baseline`]: () => before.measure(Math.ceil(records / 5)) }),
      };
      await run.warmUp(2, contenders);
      await run.measure(context.isQuick ? 3 : 5, contenders);
      for (const other of ['narrow', 'baseline'])
        run.addRatio(`${row}_wide`, `vs_${other}`, 'cpu_us_per_record', `${row}_${other}`);
    }
    return {
      Load: `One node with flush=os. One of 6 or 2,000 partitions gets a record ${pauseMs} ms after the consumer has the previous one.`,
    };
  },
};

async function startBuild(context: BenchContext, checkout: string) {
  const local = await startHighwater(context, { nodes: 1, program: programOf(checkout) });
  const cluster = local.processes;
  const client = await connect({ brokers: cluster.brokers });
  for (const [name, partitions] of Object.entries(widths))
    await client.admin.createTopic({ name, partitions, config: { flush: 'os' } });
  const producer = client.producer();
  const cpuSeconds = () => cpuSecondsOf(cluster.node(1).pid ?? 0);
  return {
    /** Starts a consumer, and resolves once it has received a record. */
    async follow(row: string, topic: keyof typeof widths) {
      const [command = '', ...args] = consumers[row]?.(cluster.brokers.join(), topic) ?? [];
      const consumer = spawn(command, args, { stdio: ['ignore', 'pipe', 'ignore'] });
      await once(consumer, 'spawn');
      const deliver = async (timeoutMs: number): Promise<void> => {
        await Promise.all([
          once(consumer.stdout, 'data', { signal: AbortSignal.timeout(timeoutMs) }),
          producer.send({ topic, partition: 0, value: 'x' }),
        ]);
        await sleep(pauseMs);
      };
      const stop = () => void consumer.kill('SIGKILL');
      for (
        let left = 60;
        !(await deliver(1_000).then(
          () => true,
          () => false,
        ));
        left--
      ) {
        if (left > 0) continue;
        stop();
        throw new Error(`${command} received no record of "${topic}"`);
      }
      return {
        async measure(records: number) {
          const started = cpuSeconds();
          for (let left = records; left > 0; left--) await deliver(30_000);
          return { cpu_us_per_record: (1e6 * (cpuSeconds() - started)) / records };
        },
        [Symbol.dispose]: stop,
      };
    },
    async [Symbol.asyncDispose]() {
      await client.close();
      await local[Symbol.asyncDispose]();
    },
  };
}
