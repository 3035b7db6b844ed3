/**
 * Real nodes on a test network. A busy machine adds time but never takes any away, so these tests
 * check only that delays are paid. test/system/soak/network compares them with real packets.
 */

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type Acks, type Client, connect } from '../../../client/index.ts';
import { apiVersionsApi } from '../../../proto/kafka/messages/connection.ts';
import type { WireHandlers } from '../../../proto/link/wire.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { readReplica, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { createFaultyRuntime } from '../../../tools/testing/faults/faulty-runtime.ts';
import { Network } from '../../../tools/testing/network.ts';
import { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { singleNodeConfig } from '../../broker/main/single-node.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { builtCommand } from '../../support/built-command.ts';
import { KafkaTestClient } from '../../support/kafka-client.ts';

const place = { topic: 'orders', partition: 0 };
const pathOf = (file: string) =>
  join(import.meta.dirname, '../../proto/link/node/certificates', file);
const tlsSettings = {
  'tls-cert': pathOf('node.pem'),
  'tls-key': pathOf('node.key'),
  'tls-ca': pathOf('authority.pem'),
};
const clientTls = {
  ca: readFileSync(pathOf('authority.pem')),
  cert: readFileSync(pathOf('node.pem')),
  key: readFileSync(pathOf('node.key')),
};

/** Each direction may be rounded down by half a millisecond. */
async function expectRoundTrips(count: number, roundTripMs: number, run: () => Promise<unknown>) {
  const startMs = performance.now();
  await run();
  expect(performance.now() - startMs).toBeGreaterThanOrEqual(count * (roundTripMs - 1));
}

/** Node 1 leads the topic. */
async function createTopic(client: Client) {
  await client.admin.createTopic({ name: place.topic, assignment: [[1, 2, 3]] });
  const producer = client.producer();
  const send = (acks: Acks, value: string | Buffer = acks) =>
    producer.send({ ...place, value }, { acks });
  await send('all', 'first');
  return send;
}

describe('an in-process cluster on a network', () => {
  it('pays the round trips of its preset, and those of links that change while it runs', async () => {
    await using cluster = await startDevCluster({ network: 'regions' });
    await using client = await connect({ brokers: cluster.brokers });
    const send = await createTopic(client);
    const { brokers } = await client.admin.describeCluster();
    expect(brokers.map(({ rack }) => rack)).toEqual(['site-1', 'site-2', 'site-3']);
    await expectRoundTrips(1, 30, () => send('semi-sync'));
    await expectRoundTrips(1, 60, () => send('all'));
    cluster.network.set({ between: ['client', 1], roundTrip: 100 });
    cluster.network.set({ from: 3, to: 1, delay: 170 });
    await expectRoundTrips(2, 150, () => send('all'));
  });

  it("drops a client's held response in a reset, and serves it again after a restart", async () => {
    await using cluster = await startDevCluster({ network: 'zones' });
    await using client = await connect({ brokers: cluster.brokers });
    const send = await createTopic(client);
    cluster.network.cut(1, 'client');
    const { bytes } = cluster.network.route(1, 3);
    const sending = send('all', Buffer.alloc(500_000));
    await expect.poll(() => cluster.network.route(1, 3).bytes).toBeGreaterThan(bytes + 500_000);
    cluster.network.reset(1, 'client');
    cluster.network.healAll();
    expect(await sending).toMatchObject({ offset: 1n, isDuplicate: true });
    await cluster.restart(1);
    await cluster.ready();
    await using other = await connect({ brokers: cluster.brokers.slice(0, 1) });
    expect((await other.admin.listTopics()).map(({ name }) => name)).toContain(place.topic);
  });

  it('passes more than its window in both directions', async () => {
    await using cluster = await startDevCluster({ nodes: 1, network: 'local' });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: place.topic, config: { flush: 'os' } });
    const values = Array.from({ length: 80 }, (_, index) => Buffer.alloc(500_000, index));
    await client.producer().sendBatch(values.map((value) => ({ ...place, value })));
    const records = await readReplica(client, place, 1);
    expect(values.map((value, at) => records[at]?.value.equals(value))).not.toContain(false);
    expect(records).toHaveLength(values.length);
  });
});

describe.each([
  ['in plaintext', {}, undefined, 1],
  ['with TLS', tlsSettings, clientTls, 2],
])('setting up a connection %s', (_, settings, tls, handshakes) => {
  it('costs a client of either protocol its round trips', async () => {
    await using cluster = await startDevCluster({ nodes: 1, network: 'remote-client', settings });
    const { brokers } = cluster;
    await expectRoundTrips(handshakes + 1, 80, async () => {
      const client = await connect({ brokers, ...(tls && { tls }) });
      onTestFinished(() => client.close());
    });
    await expectRoundTrips(handshakes + 1, 80, async () => {
      const kafka = await KafkaTestClient.connect(brokers[0] ?? '', tls);
      await kafka.send(apiVersionsApi, 4, {});
      kafka.close();
    });
  });

  it('costs a node its round trips, and one to be refused', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const config = singleNodeConfig(root, settings);
    const { runtime, faults } = createFaultyRuntime(
      config,
      (clock) => createNodeRuntime(config, {}, clock),
      new Network('regions', 3),
    );
    onTestFinished(() => faults.afterKill());
    const listener = await runtime.network.listen('127.0.0.1', 0, () => ignoring);
    const address = { nodeId: nodeId(3), host: '127.0.0.1', port: listener.port };
    const dial = (): Promise<string> =>
      new Promise((resolve) => {
        const onOpen = (): void => {
          wire.destroy();
          resolve('open');
        };
        const wire = runtime.network.dial(address, { ...ignoring, onOpen, onClose: resolve });
      });
    await expectRoundTrips(handshakes, 60, () => expect(dial()).resolves.toBe('open'));
    await listener.close();
    await expectRoundTrips(1, 60, () => expect(dial()).resolves.toBe('refused'));
  });
});

const ignoring: WireHandlers = {
  onOpen() {},
  onBytes() {},
  space: () => undefined,
  onFilled() {},
  onClose() {},
};

describe('a cluster of processes on a network', () => {
  it("loses the bytes in flight when the leader's machine is cut off", async () => {
    const cluster = await ProcessCluster.start({ nodes: 3, controllers: 1, network: 'regions' });
    onTestFinished(() => cluster.stop());
    const { network } = cluster;
    await using client = await connect({ brokers: cluster.brokers });
    const send = await createTopic(client);
    await expectRoundTrips(1, 60, () => send('all', Buffer.alloc(100_000)));
    await network.sync();
    expect(network.route(1, 2).bytes).toBeGreaterThan(100_000);
    expect(network.route(2, 1).bytes).toBeLessThan(100_000);

    network.set({ from: 1, to: [2, 3], delay: '1m' });
    await network.sync();
    await send('leader', 'in flight');
    await cluster.node(1).kill('SIGKILL');
    network.reset(1, 'nodes');
    network.set({ from: 1, to: [2, 3], delay: 0 });
    const leader = await waitForLeader(client, place, 2);
    expect(await readReplica(client, place, leader)).toHaveLength(2);

    network.set({ between: [1, 'nodes'], roundTrip: 150 });
    cluster.node(1).start();
    await waitForLeader(client, place, 3);
    await expectRoundTrips(1, 150, () => send('all'));
  });

  it('runs its nodes with a command that a user cannot run', () => {
    const { status, stderr } = spawnSync(process.execPath, [builtCommand, 'test-server']);
    expect([status, String(stderr)]).toEqual([2, expect.stringContaining('unknown command')]);
  });
});
