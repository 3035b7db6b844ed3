/** Builds deploy/Dockerfile with buildah, which needs no daemon, and runs a node from the image. */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { Kafka, logLevel } from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { root } from '../../support/repository.ts';

interface ImageConfig {
  readonly Entrypoint: readonly string[];
  readonly Cmd: readonly string[];
  readonly StopSignal: NodeJS.Signals;
  readonly Healthcheck: { readonly Test: readonly string[] };
}

const baseImage = process.env['BASE_IMAGE'];
const name = `highwater-test-${process.pid}`;
const dataPath = '/var/lib/highwater';
/** These work inside a container too. The node then shares this machine's network and process IDs. */
const env = { STORAGE_DRIVER: 'vfs', ...process.env, BUILDAH_ISOLATION: 'chroot' };
const run = promisify(execFile);

async function buildah(...args: string[]): Promise<string> {
  return (await run('buildah', args, { cwd: root, env, maxBuffer: 2 ** 26 })).stdout.trim();
}

function findMissing(): string | undefined {
  if (!baseImage)
    return 'set BASE_IMAGE to docker.io/library/node:26-trixie-slim, or to an image from test/system/image/make-base.sh';
  if (spawnSync('buildah', ['--version']).status !== 0) return 'install buildah';
  return process.getuid?.() === 0 ? undefined : 'run as root';
}

/** Builds the image and creates a container from it, both called `name`. */
async function build(): Promise<ImageConfig> {
  // Only Docker's format stores the health check.
  const options = ['--format=docker', `--build-arg=BASE_IMAGE=${baseImage}`];
  await buildah('build', ...options, '--file=deploy/Dockerfile', `--tag=${name}`, '.');
  onTestFinished(async () => void (await buildah('rmi', '--force', name)));
  await buildah('from', `--name=${name}`, name);
  const inspected = await buildah('inspect', '--type=image', name);
  return (JSON.parse(inspected) as { Docker: { config: ImageConfig } }).Docker.config;
}

/** Creates a volume as Docker does: with the owner and mode of the directory in the image. */
async function createVolume(): Promise<string> {
  const volume = await mkdtemp(join(tmpdir(), 'highwater-volume-'));
  onTestFinished(() => rm(volume, { recursive: true }));
  await run('cp', ['-a', `${await buildah('mount', name)}${dataPath}/.`, volume]);
  return volume;
}

/** Runs the image's default command, and waits until the node is ready. */
async function startNode(config: ImageConfig, volume: string, ports: readonly number[]) {
  const settings = ['LISTEN', 'PEER_LISTEN', 'HTTP_LISTEN'].map(
    (setting, i) => `--env=HIGHWATER_${setting}=127.0.0.1:${ports[i]}`,
  );
  const command = [
    'sh',
    '-c',
    'echo "pid $$"; exec "$@"',
    'sh',
    ...config.Entrypoint,
    ...config.Cmd,
  ];
  const args = ['run', `--volume=${volume}:${dataPath}`, ...settings, name, ...command];
  const child = spawn('buildah', args, { env });
  const closed = once(child, 'close');
  let log = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk: Buffer) => (log += chunk.toString()));
  await expect.poll(() => log).toMatch(/pid \d+\n/);
  const pid = Number(/pid (\d+)/.exec(log)?.[1]);
  const stop = async (signal: NodeJS.Signals) => {
    if (child.exitCode === null) process.kill(pid, signal);
    await closed;
    return { code: child.exitCode, log };
  };
  onTestFinished(async () => void (await stop('SIGKILL')));
  const status = async () => (await fetch(`http://127.0.0.1:${ports[2]}/readyz`)).status;
  await expect.poll(() => status().catch(() => log)).toBe(200);
  return { pid, stop };
}

/** Writes one record with Kafka's protocol, and reads the topic up to it. */
async function writeAndReadWithKafka(broker: string, value: string): Promise<string[]> {
  const kafka = new Kafka({ brokers: [broker], logLevel: logLevel.NOTHING });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: 'image' })];
  const values: string[] = [];
  try {
    await producer.connect();
    await producer.send({ topic: 'orders', messages: [{ value }] });
    await consumer.subscribe({ topic: 'orders', fromBeginning: true });
    await consumer.run({
      eachMessage: ({ message }) => Promise.resolve(void values.push(String(message.value))),
    });
    await expect.poll(() => values).toContain(value);
    return values;
  } finally {
    await Promise.all([producer.disconnect(), consumer.disconnect()]);
  }
}

test('the image serves both protocols without root, stops cleanly and keeps its data', async ({
  skip,
}) => {
  const missing = findMissing();
  skip(missing !== undefined, `To test the image, ${missing}.`);
  const config = await build();
  const [volume, ports] = [await createVolume(), await freePorts(3)];
  const broker = `127.0.0.1:${ports[0]}`;
  const inImage = (line: string) => buildah('run', name, 'sh', '-c', `${line} --brokers ${broker}`);

  const node = await startNode(config, volume, ports);
  expect(await readFile(`/proc/${node.pid}/status`, 'utf8')).toMatch(/^Uid:(\t1000){4}$/m);
  const healthCheck = config.Healthcheck.Test.slice(1).map((word) =>
    word.replace(':9094', `:${ports[2]}`),
  );
  await buildah('run', name, ...healthCheck);
  await inImage('highwater topic create orders --partitions 1');
  await inImage('echo over-grpc | highwater produce orders');
  expect(await writeAndReadWithKafka(broker, 'over-kafka')).toEqual(['over-grpc', 'over-kafka']);
  const { code, log } = await node.stop(config.StopSignal);
  expect(code, log).toBe(0);
  expect(await readdir(volume)).toContain('clean-stop');
  await expect(buildah('run', name, ...healthCheck)).rejects.toThrow();

  await startNode(config, volume, ports);
  const read = await inImage('highwater consume orders --max 2');
  expect(read).toMatch(/over-grpc.*over-kafka/s);
});
