/** A cluster that version 0.1.0 formed, and that has to be finalized with the previous version first. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { ProcessNode } from '../../../tools/testing/process-node.ts';
import { readFinalLog } from '../../faults/chaos/workloads/optional-workload.ts';
import { loadCapture, unpackFiles } from '../../formats/golden/archive.ts';
import { topic } from '../../formats/golden/capture-node.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { type Build, thisBuild } from '../../support/builds.ts';
import { readTree } from '../../support/read-tree.ts';
import { requirePreviousVersion, useBuild, writeLauncher } from './mixed-cluster.ts';

it('refuses a cluster at feature level 1 in every role, and takes over once it is finalized', async (context) => {
  const previous = requirePreviousVersion(context);
  const { root: directory, dispose } = await scratch();
  onTestFinished(dispose);
  const program = writeLauncher(directory);
  const [quorumPort] = await freePorts(1);
  const createNode = async (id: number, roles: string): Promise<ProcessNode> => {
    const [listen, peer, http] = await freePorts(3);
    const data = join(directory, `node-${id}`);
    const settings = new Map([
      ['node-id', String(id)],
      ['roles', roles],
      ['data', data],
      ['quorum', `1@127.0.0.1:${quorumPort}`],
      ['listen', `127.0.0.1:${listen}`],
      ['peer-listen', `127.0.0.1:${id === 1 ? quorumPort : peer}`],
      ['http-listen', `127.0.0.1:${http}`],
      ['disk-reserve-bytes', '0'],
    ]);
    const node = new ProcessNode({ id, settings, program, logPath: `${data}.log` });
    onTestFinished(async () => void (await node.kill('SIGKILL')));
    return node;
  };
  const restart = async (node: ProcessNode, build: Build): Promise<void> => {
    await node.kill('SIGTERM');
    useBuild({ directory }, node.id, build);
    node.start();
    await node.ready();
  };
  const expectRefusal = (node: ProcessNode) =>
    expect(restart(node, thisBuild)).rejects.toThrow('is at feature level 1');

  const { files, expected } = await loadCapture(1, 'node');
  await unpackFiles(files, join(directory, 'node-1'));
  const first = await createNode(1, 'broker,controller');
  await expectRefusal(first);
  await restart(first, previous);
  await using client = await connect({ brokers: [first.grpc] });

  const oldBroker = await createNode(2, 'broker');
  await restart(oldBroker, previous);
  await client.admin.createTopic({ name: 'second', assignment: [[2]] });
  await client.producer().send({ topic: 'second', value: 'kept' });
  const expectRecords = async (): Promise<void> => {
    const records = await readFinalLog(client, topic);
    expect(records.map((record) => record.text())).toEqual(
      expect.arrayContaining(expected.records.map(({ value }) => value)),
    );
    expect((await readFinalLog(client, 'second')).map((record) => record.text())).toEqual(['kept']);
  };
  await oldBroker.kill('SIGTERM');
  // Without the marker of its clean shutdown, a reboot would make the broker's replicas suspect.
  const storedFiles = async () =>
    [...(await readTree(join(directory, 'node-2')))].filter(([path]) =>
      /^(logs|clean-stop)/.test(path),
    );
  const stopped = await storedFiles();
  expect(stopped.length).toBeGreaterThan(1);
  await expectRefusal(oldBroker);
  expect(await storedFiles()).toEqual(stopped);
  await restart(oldBroker, previous);
  await expectRecords();
  await oldBroker.kill('SIGTERM');

  const newBroker = await createNode(3, 'broker');
  await expectRefusal(newBroker);

  // The other nodes miss the finalization, and have to replay the metadata from level 1 on.
  expect(await client.admin.finalizeFeatures()).toMatchObject({ level: 2 });
  for (const node of [oldBroker, newBroker]) await restart(node, thisBuild);
  await expectRecords();
  const newVoter = await createNode(4, 'broker,controller');
  useBuild({ directory }, newVoter.id, thisBuild);
  newVoter.start();
  await until(
    () => client.admin.describeCluster(),
    ({ brokers }) => brokers.length === 4,
    'node 4 to register',
    30_000,
  );
  await client.admin.addVoter(newVoter.id);
  await newVoter.ready();
  await restart(first, thisBuild);
  await expectRecords();
});
