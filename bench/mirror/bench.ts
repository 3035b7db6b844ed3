/** Copies a backlog from Apache Kafka to Highwater, with `highwater mirror` and with MirrorMaker 2. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Client, connect } from '../../client/index.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import type { Tally } from '../../tools/bench/load/records.ts';
import type { Figures } from '../../tools/bench/result.ts';
import { until } from '../../tools/testing/cluster-view.ts';
import { type Bench, checkTally, startHighwater } from '../bench.ts';
import { cpuSecondsOf, peakRssMegabytes } from '../harness/machine.ts';
import { finishWriteback } from '../harness/page-cache.ts';
import { drive, driverValueBytes } from '../peers/driver.ts';
import {
  driverProgram,
  kafkaVersion,
  mirrorMakerJars,
  requireInstalled,
} from '../peers/locations.ts';
import { startKafka } from '../peers/peer-cluster.ts';

const backlog = { protocol: 'kafka', topic: 'backlog', partitions: 6 } as const;
const copyTimeoutMs = 600_000;

/** Without larger batches, MirrorMaker's producer would limit it. */
const mirrorMakerSettings = [
  'tasks.max=2',
  'target.producer.batch.size=524288',
  'target.producer.linger.ms=5',
  'replication.factor=3',
  'replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy',
  'emit.heartbeats.enabled=false',
  'emit.checkpoints.enabled=false',
  'sync.topic.acls.enabled=false',
];

export const mirrorBench: Bench = {
  purpose: 'Copying a backlog from Kafka, against MirrorMaker 2. Run "npm run peers" first.',
  async measure(context) {
    const { run, directory } = context;
    for (const path of [driverProgram, mirrorMakerJars]) requireInstalled(path);
    await using kafka = await startKafka(directory);
    await using local = await startHighwater(context);
    await using client = await connect(local.connectOptions);
    const target = { client, brokers: local.processes.brokers };
    const source = { ...backlog, brokers: kafka.brokers };
    await drive('create', source);
    const written = await drive('produce', source, {
      records: Math.ceil(1_500_000 * context.scale),
    });
    const [from, to] = [kafka.brokers.join(), target.brokers.join()];
    const mirror = [packagePath('dist/tools/cli/highwater.cjs'), 'mirror', 'run', '--from', from];
    const file = join(directory, 'mm2.properties');
    let runs = 0;
    await run.measure(context.isQuick ? 1 : 3, {
      mirror: () =>
        copy(target, written, process.execPath, [...mirror, '-b', to, '--topics', backlog.topic]),
      async mirror_maker() {
        // Under a new name for the source, it starts again from the first offset.
        await writeFile(file, mirrorMakerProperties(`source${++runs}`, from, to));
        const main = 'org.apache.kafka.connect.mirror.MirrorMaker';
        const classPath = join(mirrorMakerJars, '*');
        return copy(target, written, 'java', [
          '-Xmx1G',
          '-cp',
          classPath,
          main,
          file,
          '--clusters',
          'target',
        ]);
      },
    });
    run.addRatio('mirror', 'vs_mirror_maker', 'MB_per_s', 'mirror_maker');
    return {
      records: '1.5 GB of random 1 KiB records in 6 partitions; three nodes on each side',
      warm_up: 'the first third of each copy is not timed',
      mirror_maker: [kafkaVersion, ...mirrorMakerSettings].join(' '),
    };
  },
};

function mirrorMakerProperties(source: string, from: string, to: string): string {
  return [
    `clusters=${source},target`,
    `${source}.bootstrap.servers=${from}`,
    `target.bootstrap.servers=${to}`,
    `${source}->target.enabled=true`,
    `topics=${backlog.topic}`,
    ...mirrorMakerSettings,
  ].join('\n');
}

/** Runs a program until the target has the backlog, then checks the copy and deletes it. */
async function copy(
  target: { readonly client: Client; readonly brokers: readonly string[] },
  written: Tally,
  program: string,
  args: readonly string[],
): Promise<Figures> {
  await finishWriteback();
  const child = spawn(program, args, { stdio: 'ignore' });
  const [exited, pid] = [once(child, 'exit'), child.pid ?? 0];
  const reach = async (count: number) => {
    const isReached = (records: number) => records >= count;
    const records = await until(
      () => copiedRecords(target.client),
      isReached,
      `${count} records are copied`,
      copyTimeoutMs,
    );
    return {
      records,
      atMs: performance.now(),
      cpuSeconds: cpuSecondsOf(pid),
      rss: peakRssMegabytes(pid),
    };
  };
  const measure = async () => ({
    start: await reach(written.records / 3),
    // Creating the topic wrote one empty record to each partition.
    end: await reach(written.records + backlog.partitions),
  });
  const { start, end } = await measure().finally(() => child.kill('SIGTERM'));
  await exited;
  checkTally(written, await drive('consume', { ...backlog, brokers: target.brokers }));
  await target.client.admin.deleteTopic(backlog.topic);
  const megabytes = ((end.records - start.records) * driverValueBytes) / 1e6;
  return {
    MB_per_s: (1e3 * megabytes) / (end.atMs - start.atMs),
    cpu_s_per_GB: (1e3 * (end.cpuSeconds - start.cpuSeconds)) / megabytes,
    peak_rss_MB: end.rss,
  };
}

async function copiedRecords({ admin }: Client): Promise<number> {
  if (!(await admin.listTopics()).some(({ name }) => name === backlog.topic)) return 0;
  const { partitions } = await admin.describeTopic(backlog.topic);
  const ends = partitions.map(({ progress }) =>
    Math.max(0, ...progress.map(({ highWatermark }) => Number(highWatermark))),
  );
  return ends.reduce((sum, end) => sum + end, 0);
}
