import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { startNode } from '../../../broker/main/node.ts';
import { connect } from '../../../client/connect.ts';
import { controlMethods } from '../../../proto/link/methods.ts';
import { openRequests } from '../../../proto/link/requests.ts';
import { clusterId, nodeId } from '../../../proto/model/ids.ts';
import { parseHostPort } from '../../../proto/model/network/host-port.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { type LogLine, recordingLogger } from '../../proto/link/link-world.ts';
import { createTcpWorld } from '../../proto/link/tcp-world.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { singleNodeConfig, startSingleNode } from './single-node.ts';

/** Starts and stops a node, and returns its warnings about the quorum setting. */
async function quorumWarnings(data: string, quorum: string): Promise<LogLine[]> {
  const lines: LogLine[] = [];
  const settings = singleNodeConfig(data, { quorum });
  const logger = { ...recordingLogger(lines), info: () => undefined, debug: () => undefined };
  const runtime = { ...createNodeRuntime(settings), logger };
  const node = await startNode(settings, runtime, new AbortController().signal);
  await expect.poll(() => node.broker?.readiness()).toEqual([]);
  await node.stop();
  return lines.filter(({ event }) => event === 'quorum-setting-differs');
}

describe('controller start-up', () => {
  it('warns but still serves when quorum lists nodes that are not voters', async () => {
    const data = await mkdtemp(join(tmpdir(), 'highwater-voters-'));
    onTestFinished(() => rm(data, { recursive: true }));
    expect(await quorumWarnings(data, '1@127.0.0.1:1')).toEqual([]);
    expect(await quorumWarnings(data, '1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3')).toMatchObject([
      { fields: { voters: [1], configured: [1, 2, 3] } },
    ]);
  });
});

const { register, heartbeat, alterPartitions, electionReports, allocateProducerIds } =
  controlMethods;

describe('controller peer identity check', () => {
  it('rejects control requests that one node sends with the ID of another broker', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const node = await startSingleNode(join(root, 'data'));
    onTestFinished(() => node.kill());
    await using client = await connect({ brokers: [node.addresses.grpc] });
    const cluster = await client.admin.describeCluster();
    const world = createTcpWorld();
    onTestFinished(() => world.close());
    const other = await world.node(2, { identity: { clusterId: clusterId(cluster.clusterId) } });
    const { host = '', port = 0 } = parseHostPort(node.addresses.peer) ?? {};
    const target = { to: { nodeId: nodeId(1), host, port }, kind: 'control' } as const;
    const link = openRequests(
      other.endpoint,
      target,
      {},
      { clock: nodeClock, logger: silentLogger },
    );
    // Field 1 of each of these requests is the node id.
    const header = Buffer.of(0x08, 1);
    for (const method of [
      register,
      heartbeat,
      alterPartitions,
      electionReports,
      allocateProducerIds,
    ])
      await expect(link.call(method, { header }, 10_000), method.name).rejects.toThrow(
        'node 2 cannot send a request on behalf of broker 1',
      );
  });
});
