/** The delay that test nodes add themselves agrees with packets that are really delayed. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { addressOf, Namespaces } from '../../../../bench/harness/namespaces.ts';
import { Network, type NetworkDescription } from '../../../../tools/testing/network.ts';
import { ProcessCluster } from '../../../../tools/testing/process-cluster.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';
import { builtCommand } from '../../../support/built-command.ts';
import { bundleProgram } from '../../../support/bundle-program.ts';

/** The client is at a distance too, or `acks=leader` would measure only noise. */
const network: NetworkDescription = {
  preset: 'regions',
  links: [{ between: ['client', 'nodes'], roundTrip: '30ms' }],
};
const ids = [1, 2, 3];

type Latencies = Readonly<Record<string, number>>;

async function measureRealPackets(program: string, directory: string): Promise<Latencies> {
  await using namespaces = new Namespaces();
  await namespaces.build(new Network(network, ids.length), directory);
  for (const id of ids) {
    const settings = {
      'node-id': id,
      data: join(directory, `node-${id}`),
      quorum: ids.map((voter) => `${voter}@${addressOf(voter)}:9093`).join(),
      listen: `${addressOf(id)}:9092`,
      'peer-listen': `${addressOf(id)}:9093`,
      'disk-reserve-bytes': 0,
      'log-level': 'error',
    };
    const flags = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
    void namespaces.runNode(id, [builtCommand, 'server', '--insecure-listen', ...flags]);
  }
  const brokers = ids.map((id) => `${addressOf(id)}:9092`);
  return JSON.parse(await namespaces.runNode('client', [program, ...brokers])) as Latencies;
}

async function measureBuiltIn(program: string): Promise<Latencies> {
  const cluster = await ProcessCluster.start({ nodes: ids.length, network });
  try {
    const { stdout } = await promisify(execFile)(process.execPath, [program, ...cluster.brokers]);
    return JSON.parse(stdout) as Latencies;
  } finally {
    await cluster.stop();
  }
}

test('the built-in delay gives each acks level the latency of real packets, within 15%', async (context) => {
  const missing = Namespaces.missing();
  context.skip(missing !== undefined, missing);
  const { root, dispose } = await scratch();
  context.onTestFinished(dispose);
  const program = await bundleProgram(join(import.meta.dirname, 'measure-process.ts'));
  const real = await measureRealPackets(program, root);
  const builtIn = await measureBuiltIn(program);
  for (const acks of ['leader', 'semi-sync', 'all']) {
    const [realMs = Number.NaN, builtInMs = Number.NaN] = [real[acks], builtIn[acks]];
    const line = `acks=${acks}: ${realMs.toFixed(1)} ms real, ${builtInMs.toFixed(1)} ms built in`;
    process.stdout.write(`${line}\n`);
    expect.soft(Math.abs(builtInMs / realMs - 1), line).toBeLessThanOrEqual(0.15);
  }
});
