import { expect, it, onTestFinished } from 'vitest';
import { NamedPeers } from '../../../broker/cluster/cluster-id-check.ts';
import { noCluster } from '../../../proto/link/hello.ts';
import { clusterId } from '../../../proto/model/ids.ts';
import {
  acceptAll,
  type LogLine,
  recorder,
  recordingLogger,
  type WorldNode,
} from '../../proto/link/link-world.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';

const other = { identity: { clusterId: clusterId('c0000000-0000-4000-8000-000000000002') } };

/** Node 1, whose setting names it and the nodes 2 and 3. */
async function namingThree() {
  const world = createMemoryWorld('named');
  onTestFinished(() => world.close());
  const { endpoint, address, lines: linkLines } = await world.node(1);
  const lines: LogLine[] = [];
  const at = (number: number) => ({ ...world.nobody(number), port: address.port });
  const quorum = [1, 2, 3].map(at);
  const { nodeId } = address;
  const named = new NamedPeers({ nodeId, endpoint, quorum, logger: recordingLogger(lines) });
  /** Starts nodes, and lets node 1 dial them more than once. */
  const start = async (numbers: number[], options = {}): Promise<WorldNode[]> => {
    const nodes = await Promise.all(numbers.map((number) => world.node(number, options)));
    for (const node of nodes) acceptAll(node, 'control');
    await world.time.advance(10_000);
    return nodes;
  };
  const end = (nodes: WorldNode[]) => {
    for (const node of nodes) void node.endpoint.close();
    return world.settle();
  };
  return { world, endpoint, at, address, named, lines, linkLines, start, end };
}

it('it takes most of the named nodes, and is told once', async () => {
  const { named, lines, start } = await namingThree();
  await start([2], other);
  expect(named.fault).toBeUndefined();
  await start([3], other);
  expect(named.fault).toContain(`node 3 is of ${other.identity.clusterId}`);
  expect(lines.map(({ event }) => event)).toEqual(['directory-of-other-cluster']);
});

it('strangers that dial under the named ids change nothing', async () => {
  const { world, address, named } = await namingThree();
  const seen = recorder();
  for (const number of [2, 3]) {
    const identity = { ...other.identity, nodeId: world.nobody(number).nodeId };
    (await world.node(number + 10, { identity })).endpoint.open(address, 'control', seen);
  }
  await world.until(() => seen.closed.length === 2);
  await world.settle();
  expect(seen.closed).toEqual(['mismatch', 'mismatch']);
  expect(named.fault).toBeUndefined();
});

it('nodes without a cluster are asked again', async () => {
  const { named, start, end } = await namingThree();
  await end(await start([2, 3], { identity: { clusterId: noCluster } }));
  await start([2, 3], other);
  expect(named.fault).toBeDefined();
});

it('nodes of this cluster end the doubt, also where their addresses go to another one later', async () => {
  const { endpoint, at, named, start, end } = await namingThree();
  await end(await start([2, 3], other));
  expect(named.fault).toBeDefined();
  await end(await start([2, 3]));
  expect(named.fault).toBeUndefined();
  for (const number of [2, 3]) endpoint.open(at(number), 'control', recorder());
  await start([2, 3], other);
  expect(named.fault).toBeUndefined();
});

it('a named node that is gone is not dialled on once it could make no majority', async () => {
  const { world, linkLines, start } = await namingThree();
  const failed = () => linkLines.filter(({ event }) => event === 'link-failed').length;
  await start([2]);
  const before = failed();
  expect(before).toBeGreaterThan(0);
  await world.time.advance(30_000);
  expect(failed()).toBe(before);
});
