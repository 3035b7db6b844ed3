/** Runs a node that has fewer file descriptors than its clients and logs would use. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createConnection, type Socket } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/connect.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { readAll } from '../../client/support/records.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { builtCommand } from '../../support/built-command.ts';

/** Node cannot load its modules with a much lower limit. */
const maxOpenFiles = 256;

async function startNode(fileLimit = maxOpenFiles, ...flags: string[]) {
  const { root, dispose } = await scratch();
  const ports = await freePorts(3);
  const [clients = '', peers, http] = ports.map((port) => `127.0.0.1:${port}`);
  const settings = `--listen ${clients} --peer-listen ${peers} --http-listen ${http} --quorum 1@${peers}`;
  const command = [process.execPath, builtCommand, 'server', '--data', root, ...flags];
  const limited = ['-c', `ulimit -n ${fileLimit} && exec "$@" ${settings}`, 'sh', ...command];
  const node = spawn('sh', limited, { stdio: 'ignore' });
  const exit = once(node, 'exit');
  onTestFinished(async () => {
    node.kill('SIGKILL');
    await exit;
    await dispose();
  });
  const connectClient = async () => {
    const hw = await connect({ brokers: [clients], connectTimeoutMs: 30_000 });
    onTestFinished(() => hw.close());
    return hw;
  };
  return { node, ports, http, connectClient, hw: await connectClient() };
}

/** Kafka's Metadata request, version 1, for no topics. */
const kafkaRequest = Buffer.from('0000000f000300010000000100017800000000', 'hex');

/** Opens Kafka connections one by one, and returns those that were served. */
async function openClients(port: number | undefined, count: number): Promise<Socket[]> {
  const sockets: Socket[] = [];
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
  });
  while (sockets.length < count) {
    const socket = createConnection(port ?? 0, '127.0.0.1').on('error', () => undefined);
    sockets.push(socket);
    socket.write(kafkaRequest);
    await new Promise((resolve) => socket.on('data', resolve).on('close', resolve));
  }
  return sockets.filter(({ destroyed }) => !destroyed);
}

const oneRecordEach = (topic: string, length: number) =>
  Array.from({ length }, (_, partition) => ({ topic, partition, value: 'a' }));

/** Opens connections and resolves when the node closes one, which means it is at its limit. */
function flood(port: number): Promise<unknown> {
  const sockets = Array.from({ length: maxOpenFiles }, () =>
    createConnection(port, '127.0.0.1').resume(),
  );
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
  });
  return new Promise((resolve) => {
    for (const socket of sockets) socket.on('error', resolve).on('close', resolve);
  });
}

// The node can read its descriptor limit only on Linux.
describe.runIf(process.platform === 'linux')('a node with few file descriptors', () => {
  it('can create a topic during a flood of connections', async () => {
    const { hw, ports } = await startNode();
    const producer = hw.producer({ deliveryTimeoutMs: 10_000 });
    const writeTo = async (topic: string) => {
      await hw.admin.createTopic({ name: topic }, { timeoutMs: 10_000 });
      return producer.send({ topic, value: 'a' });
    };
    await writeTo('before');
    await Promise.all(ports.map(flood));
    expect(await writeTo('meanwhile')).toMatchObject({ offset: 0n });
  });

  it('stores one write to more partitions than it has descriptors', async () => {
    const { hw } = await startNode();
    await hw.admin.createTopic({ name: 'wide', partitions: 2 * maxOpenFiles });
    await hw.producer().sendBatch(oneRecordEach('wide', 2 * maxOpenFiles));
    expect(await readAll(hw, { topic: 'wide', follow: false })).toHaveLength(2 * maxOpenFiles);
    expect(await hw.admin.health()).toMatchObject({ status: 'healthy', notes: [] });
  });

  it('waits while the process has no descriptor left, and then carries on', async () => {
    const { hw, node, http } = await startNode(4_096);
    await hw.admin.createTopic({ name: 'wide', partitions: 50 });
    const producer = hw.producer();
    await producer.send({ topic: 'wide', partition: 0, value: 'a' });
    await hw.admin.health();
    const setLimit = (files: number) =>
      execFileSync('prlimit', [`--pid=${node.pid}`, `--nofile=${files}:4096`]);
    setLimit(3);
    const writing = producer.sendBatch(oneRecordEach('wide', 50));
    await expect
      .poll(async () => (await hw.admin.health()).problems.join())
      .toContain('its limit of 4096 file descriptors');
    await fetch(`http://${http}/metrics`, { signal: AbortSignal.timeout(500) }).catch(() => null);
    setLimit(4_096);
    await writing;
    expect(await readAll(hw, { topic: 'wide', follow: false })).toHaveLength(51);
    expect(node.exitCode).toBeNull();
  });

  it('keeps 2,000 connections from one address', async () => {
    const { ports } = await startNode(8_192);
    expect(await openClients(ports[0], 2_000)).toHaveLength(2_000);
  });

  it('serves health and administration at max-connections, and is degraded', async () => {
    const { ports, connectClient } = await startNode(4_096, '--max-connections', '40');
    expect((await openClients(ports[0], 50)).length).toBeLessThan(40);
    const { admin } = await connectClient();
    await admin.createTopic({ name: 'meanwhile' });
    expect(await admin.health()).toMatchObject({
      status: 'degraded',
      problems: [expect.stringMatching(/limit of 40 client connections.*max-connections/)],
    });
  });

  it('only warns of an address at max-connections-per-address', async () => {
    const { ports, hw } = await startNode(4_096, '--max-connections-per-address', '40');
    expect((await openClients(ports[0], 50)).length).toBeLessThan(40);
    expect(await hw.admin.health()).toMatchObject({
      status: 'healthy',
      notes: [expect.stringContaining('Client address "127.0.0.1" on broker 1 has reached')],
    });
  });
});
