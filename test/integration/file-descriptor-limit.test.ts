/** Floods every port of a node with more connections than its file descriptor limit. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createConnection } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { freePorts } from '../../broker/testing/free-ports.ts';
import { connect } from '../../client/connect.ts';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { builtCommand } from '../support/built-command.ts';

/** Node cannot load its modules with a much lower limit. */
const maxOpenFiles = 256;

async function startNode(): Promise<number[]> {
  const { root, dispose } = await scratch();
  const ports = await freePorts(3);
  const [clients, peers, http] = ports.map((port) => `127.0.0.1:${port}`);
  const settings = `--listen ${clients} --peer-listen ${peers} --http-listen ${http} --quorum 1@${peers}`;
  const command = [process.execPath, builtCommand, 'server', '--data', root];
  const limited = ['-c', `ulimit -n ${maxOpenFiles} && exec "$@" ${settings}`, 'sh', ...command];
  const node = spawn('sh', limited, { stdio: 'ignore' });
  const exit = once(node, 'exit');
  onTestFinished(async () => {
    node.kill('SIGKILL');
    await exit;
    await dispose();
  });
  return ports;
}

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
it.runIf(process.platform === 'linux')(
  'a connection flood leaves enough file descriptors to create a topic',
  async () => {
    const ports = await startNode();
    const hw = await connect({ brokers: [`127.0.0.1:${ports[0]}`], connectTimeoutMs: 30_000 });
    onTestFinished(() => hw.close());
    const producer = hw.producer({ deliveryTimeoutMs: 10_000 });
    const writeTo = async (topic: string) => {
      await hw.admin.createTopic({ name: topic }, { timeoutMs: 10_000 });
      return producer.send({ topic, value: 'a' });
    };
    await writeTo('before');
    await Promise.all(ports.map(flood));
    expect(await writeTo('meanwhile')).toMatchObject({ offset: 0n });
  },
);
