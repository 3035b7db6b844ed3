/** Client behaviour when a broker's address is taken over by a different node. */
import dns from 'node:dns';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { connect } from '../../../client/connect.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { startSingleNode } from '../../broker/main/single-node.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';

async function startNode(settings: Readonly<Record<string, string>>) {
  const { root, dispose } = await scratch();
  const node = await startSingleNode(root, settings);
  let stopping: Promise<void> | undefined;
  const stop = () => (stopping ??= node.stop());
  onTestFinished(() => stop().then(dispose));
  return { address: node.addresses.grpc, stop };
}

async function connectTo(address: string) {
  const hw = await connect({ brokers: [address] });
  onTestFinished(() => hw.close());
  return hw;
}

describe('a client whose broker address is reused', () => {
  it('rejects admin requests when the address now belongs to another cluster', async () => {
    const first = await startNode({});
    const own = await connectTo(first.address);
    await own.admin.createTopic({ name: 'orders' });
    await first.stop();
    await startNode({ listen: first.address });
    const other = await connectTo(first.address);
    await other.admin.createTopic({ name: 'orders' });

    const deletion = () => own.admin.deleteTopic('orders', { timeoutMs: 1_000 }).catch(String);
    await expect.poll(deletion, { timeout: 10_000 }).toMatch(/belongs to another cluster/);
    expect(await other.admin.listTopics()).toMatchObject([{ name: 'orders' }]);
  });

  // Other platforms may have only one loopback address.
  it.runIf(process.platform === 'linux')(
    'reaches the leader after DNS first resolves its name to the wrong broker',
    async () => {
      const [port, peerPort] = await freePorts(2);
      const common = { quorum: `1@127.0.0.1:${peerPort}`, 'shutdown-ms': '1000' };
      const peers = `127.0.0.1:${peerPort}`;
      const seedNode = await startNode({
        ...common,
        listen: `127.0.0.1:${port}`,
        'peer-listen': peers,
      });
      await startNode({
        ...common,
        'node-id': '2',
        roles: 'broker',
        listen: `127.0.0.2:${port}`,
        'advertised-listen': `two.test:${port}`,
      });
      const resolver = vi.spyOn(dns.promises, 'lookup');
      onTestFinished(() => resolver.mockRestore());
      resolver.mockResolvedValueOnce([{ address: '127.0.0.1', family: 4 }] as never);
      resolver.mockResolvedValue([{ address: '127.0.0.2', family: 4 }] as never);
      const hw = await connectTo(seedNode.address);
      const states = async () =>
        (await hw.admin.describeCluster()).brokers.map(({ state }) => state);
      await expect.poll(states, { timeout: 10_000 }).toEqual(['active', 'active']);
      await hw.admin.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1 });

      const producer = hw.producer({ deliveryTimeoutMs: 10_000 });
      const sends = [0, 1].map((partition) =>
        producer.send({ topic: 'orders', partition, value: 'a' }),
      );
      expect(await Promise.all(sends)).toMatchObject([{ offset: 0n }, { offset: 0n }]);
    },
  );
});
