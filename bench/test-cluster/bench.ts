/** What a test pays for its broker: `highwater-testing` against one Apache Kafka node, both from cold. */
import { execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { copyFile, mkdtemp, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import type { Figures } from '../../tools/bench/result.ts';
import { freePorts } from '../../tools/testing/free-ports.ts';
import type { Bench } from '../bench.ts';
import { peakRssMegabytes } from '../harness/machine.ts';
import { treeBytes } from '../harness/tree-bytes.ts';
import { kafkaJars, kafkaVersion, requireInstalled } from '../peers/locations.ts';

const run = promisify(execFile);
/** These make a JVM that lives for seconds start sooner and stay smaller. */
const jvmFlags = ['-Xmx512M', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];
/** As Testcontainers sets them, with a smaller buffer for the log cleaner. */
const kafkaSettings = [
  'offsets.topic.replication.factor=1',
  'offsets.topic.num.partitions=1',
  'group.initial.rebalance.delay.ms=0',
  'log.cleaner.dedupe.buffer.size=2097152',
];

export const testClusterBench: Bench = {
  purpose:
    'A test cluster against Kafka: install size, time to the first record and memory. Run "npm run peers" first.',
  async measure({ run: rounds, directory, isQuick }) {
    requireInstalled(kafkaJars);
    const install_MB = await installPackage(directory);
    const highwater = async (nodes: number) => ({
      ...(await firstRecord(directory, String(nodes))),
      install_MB,
    });
    await rounds.measure(isQuick ? 3 : 7, {
      one_node: () => highwater(1),
      three_nodes: () => highwater(3),
      kafka: () => measureKafka(directory),
    });
    return {
      first_record:
        'from starting the processes until a kafkajs group has consumed a record of a new topic',
      memory: "the resident memory of the test process, and for Kafka also the JVM's",
      kafka: [
        kafkaVersion,
        'without Docker; its size is that of its jars, without Java',
        ...jvmFlags,
        ...kafkaSettings,
      ].join(' '),
    };
  },
};

/** Returns the megabytes that the package takes in an empty project. */
async function installPackage(cwd: string): Promise<number> {
  const npm = (...args: string[]) =>
    run('npm', [...args, '--ignore-scripts', '--loglevel=error'], { cwd });
  await writeFile(join(cwd, 'package.json'), '{}');
  const { stdout } = await npm('pack', packagePath('dist/highwater-testing'));
  await npm('install', `./${stdout.trim()}`);
  const bytes = treeBytes(join(cwd, 'node_modules'));
  await npm('install', 'kafkajs@2.2.4');
  await copyFile(join(import.meta.dirname, 'first-record.mjs'), join(cwd, 'first-record.mjs'));
  return bytes / 1e6;
}

async function firstRecord(cwd: string, target: string, startMs = Date.now()): Promise<Figures> {
  const { stdout } = await run(process.execPath, ['first-record.mjs', target], {
    cwd,
    timeout: 120_000,
  });
  const { consumedAtMs = 0, ...figures } = JSON.parse(stdout) as Figures;
  return { first_record_ms: consumedAtMs - startMs, ...figures };
}

/** Formatting the directory is not timed, although a container would have to do it. */
async function measureKafka(directory: string): Promise<Figures> {
  const [port, controllerPort] = await freePorts(2);
  const data = await mkdtemp(join(directory, 'kafka-'));
  const file = `${data}.properties`;
  const own = [
    'process.roles=broker,controller',
    'node.id=1',
    `controller.quorum.voters=1@127.0.0.1:${controllerPort}`,
    `listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPort}`,
    'controller.listener.names=CONTROLLER',
    `log.dirs=${data}`,
  ];
  await writeFile(file, [...own, ...kafkaSettings].join('\n'));
  const java = [...jvmFlags, '-cp', join(kafkaJars, '*')];
  const clusterId = `--cluster-id=${randomBytes(16).toString('base64url')}`;
  await run('java', [...java, 'kafka.tools.StorageTool', 'format', clusterId, '-c', file]);
  const startMs = Date.now();
  const kafka = spawn('java', [...java, 'kafka.Kafka', file], { stdio: 'ignore' });
  const exited = once(kafka, 'exit');
  try {
    const cold = await firstRecord(directory, `127.0.0.1:${port}`, startMs);
    const warm = await firstRecord(directory, `127.0.0.1:${port}`);
    return {
      ...cold,
      rss_MB: (cold['rss_MB'] ?? 0) + (peakRssMegabytes(kafka.pid ?? 0) ?? 0),
      install_MB: treeBytes(kafkaJars) / 1e6,
      already_running_ms: warm['first_record_ms'] ?? 0,
    };
  } finally {
    kafka.kill('SIGKILL');
    await exited;
  }
}
