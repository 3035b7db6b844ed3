import { describe, expect, it, onTestFinished } from 'vitest';
import { ClusterIdCheck } from '../../../broker/cluster/cluster-id-check.ts';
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

const otherCluster = { identity: { clusterId: clusterId('c0000000-0000-4000-8000-000000000002') } };

/** Starts the check on node 1, whose quorum setting lists nodes 1, 2 and 3. */
async function setUp() {
  const world = createMemoryWorld('named');
  onTestFinished(() => world.close());
  const { endpoint, address, lines: linkLines } = await world.node(1);
  const lines: LogLine[] = [];
  const at = (number: number) => ({ ...world.unusedAddress(number), port: address.port });
  const quorum = [1, 2, 3].map(at);
  const { nodeId } = address;
  const check = new ClusterIdCheck({ nodeId, endpoint, quorum, logger: recordingLogger(lines) });
  /** Starts nodes, and lets node 1 dial them more than once. */
  const start = async (numbers: number[], options = {}): Promise<WorldNode[]> => {
    const nodes = await Promise.all(numbers.map((number) => world.node(number, options)));
    for (const node of nodes) acceptAll(node, 'control');
    await world.time.advance(10_000);
    return nodes;
  };
  const stop = (nodes: WorldNode[]) => {
    for (const node of nodes) void node.endpoint.close();
    return world.settle();
  };
  return { world, endpoint, at, address, check, lines, linkLines, start, stop };
}

describe('ClusterIdCheck', () => {
  it('reports a cluster ID mismatch when most voters belong to another cluster', async () => {
    const { check, lines, start } = await setUp();
    await start([2], otherCluster);
    expect(check.mismatch).toBeUndefined();
    await start([3], otherCluster);
    expect(check.mismatch).toContain(`node 3 is in cluster ${otherCluster.identity.clusterId}`);
    expect(lines.map(({ event }) => event)).toEqual(['directory-of-other-cluster']);
  });

  it("ignores incoming connections from another cluster that use the voters' IDs", async () => {
    const { world, address, check } = await setUp();
    const seen = recorder();
    for (const number of [2, 3]) {
      const identity = { ...otherCluster.identity, nodeId: world.unusedAddress(number).nodeId };
      (await world.node(number + 10, { identity })).endpoint.open(address, 'control', seen);
    }
    await world.until(() => seen.closed.length === 2);
    await world.settle();
    expect(seen.closed).toEqual(['mismatch', 'mismatch']);
    expect(check.mismatch).toBeUndefined();
  });

  it('asks voters again if they had no cluster ID yet', async () => {
    const { check, start, stop } = await setUp();
    await stop(await start([2, 3], { identity: { clusterId: noCluster } }));
    await start([2, 3], otherCluster);
    expect(check.mismatch).toBeDefined();
  });

  it('trusts voters once seen in this cluster, even if their addresses are reused', async () => {
    const { endpoint, at, check, start, stop } = await setUp();
    await stop(await start([2, 3], otherCluster));
    expect(check.mismatch).toBeDefined();
    await stop(await start([2, 3]));
    expect(check.mismatch).toBeUndefined();
    for (const number of [2, 3]) endpoint.open(at(number), 'control', recorder());
    await start([2, 3], otherCluster);
    expect(check.mismatch).toBeUndefined();
  });

  it('stops dialling an unreachable voter that can no longer form a majority', async () => {
    const { world, linkLines, start } = await setUp();
    const failed = () => linkLines.filter(({ event }) => event === 'link-failed').length;
    await start([2]);
    const before = failed();
    expect(before).toBeGreaterThan(0);
    await world.time.advance(30_000);
    expect(failed()).toBe(before);
  });
});
