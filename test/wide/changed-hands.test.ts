/** A client whose broker's address has gone to somebody else. */
import dns from 'node:dns';
import { expect, it, onTestFinished, vi } from 'vitest';
import { freePorts } from '../../broker/testing/free-ports.ts';
import { connect } from '../../client/connect.ts';
import { startSingleNode } from '../broker/main/single-node.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';

async function nodeWith(settings: Readonly<Record<string, string>>) {
  const { root, dispose } = await scratch();
  const node = await startSingleNode(root, settings);
  let stopping: Promise<void> | undefined;
  const stop = () => (stopping ??= node.stop());
  onTestFinished(() => stop().then(dispose));
  return { address: node.addresses.grpc, stop };
}

async function clientOf(address: string) {
  const hw = await connect({ brokers: [address] });
  onTestFinished(() => hw.close());
  return hw;
}

it('changes nothing in another cluster, and says why', async () => {
  const first = await nodeWith({});
  const own = await clientOf(first.address);
  await own.admin.createTopic({ name: 'orders' });
  await first.stop();
  await nodeWith({ listen: first.address });
  const other = await clientOf(first.address);
  await other.admin.createTopic({ name: 'orders' });

  const deletion = () => own.admin.deleteTopic('orders', { timeoutMs: 1_000 }).catch(String);
  await expect.poll(deletion, { timeout: 10_000 }).toMatch(/belongs to another cluster/);
  expect(await other.admin.listTopics()).toMatchObject([{ name: 'orders' }]);
});

// Elsewhere loopback may be one address.
it.runIf(process.platform === 'linux')(
  'finds its leader once the name no longer leads to another broker',
  async () => {
    const [port, peerPort] = await freePorts(2);
    const common = { quorum: `1@127.0.0.1:${peerPort}`, 'shutdown-ms': '1000' };
    const peers = `127.0.0.1:${peerPort}`;
    const one = await nodeWith({ ...common, listen: `127.0.0.1:${port}`, 'peer-listen': peers });
    await nodeWith({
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
    const hw = await clientOf(one.address);
    const states = async () => (await hw.admin.describeCluster()).brokers.map(({ state }) => state);
    await expect.poll(states, { timeout: 10_000 }).toEqual(['active', 'active']);
    await hw.admin.createTopic({ name: 'orders', partitions: 2, replicationFactor: 1 });

    const producer = hw.producer({ deliveryTimeoutMs: 10_000 });
    const sends = [0, 1].map((partition) =>
      producer.send({ topic: 'orders', partition, value: 'a' }),
    );
    expect(await Promise.all(sends)).toMatchObject([{ offset: 0n }, { offset: 0n }]);
  },
);
