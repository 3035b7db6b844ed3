import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/connect.ts';
import { controlMethods } from '../../../proto/link/control-methods.ts';
import { openRequests } from '../../../proto/link/requests.ts';
import { parseHostPort } from '../../../proto/model/host-port.ts';
import { clusterId, nodeId } from '../../../proto/model/ids.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { createTcpWorld } from '../../proto/link/tcp-world.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { startSingleNode } from './lone-node.ts';

const { register, heartbeat, alterPartitions, promiseAnswers, allocateProducerIds } =
  controlMethods;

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
  const link = openRequests(other.endpoint, target, {}, { clock: nodeClock, logger: silentLogger });
  // Field 1 of each of these requests is the node id.
  const header = Buffer.of(0x08, 1);
  for (const { number } of [
    register,
    heartbeat,
    alterPartitions,
    promiseAnswers,
    allocateProducerIds,
  ])
    await expect(link.call(number, { header }, 10_000), `method ${number}`).rejects.toThrow(
      'node 2 cannot send a request on behalf of broker 1',
    );
});
