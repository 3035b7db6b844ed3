/** A run of six virtual nodes and a client, which must be the same in Node.js and in a browser. */

import { openClient } from '../../../client/client.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { Network } from '../../../tools/testing/network.ts';
import { MemoryNetwork } from '../../../tools/testing/virtual/link/memory-network.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { clientRoundTripMs, connectHosts } from '../../../tools/testing/virtual/virtual-network.ts';
import { VirtualNode } from '../../../tools/testing/virtual/virtual-node.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

type Fault = (node: VirtualNode) => void;

const faults: Readonly<Record<string, Fault>> = {
  kill: (node) => node.kill(),
  pause: (node) => node.pause(),
  losePower: (node) => node.losePower(),
  loseDisk: (node) => node.loseDisk(),
  restart: (node) => node.restart(),
};

/** Writes through each fault of the leader, and reads everything back. Returns all that happened. */
export async function runFailovers(onPhase?: (phase: string) => void) {
  const time = new VirtualTime();
  const random = new SeededRandom(1);
  const world = { time, random, network: new MemoryNetwork(time.clock, random.fork('network')) };
  const network = new Network('zones', 6);
  const rpc = connectHosts(world, { latencyMs: 0.1, jitterMs: 0.1 }, network);
  const log: string[] = [];
  const note = (line: string) => log.push(`${time.now()} ${time.executedCount} ${line}`);
  const run = <Value>(work: Promise<Value>) => time.complete(work, 60_000);
  const nodes = [1, 2, 3, 4, 5, 6].map(
    (id) =>
      new VirtualNode(world, rpc, {
        id,
        settings: new Map([
          ['roles', id <= 3 ? 'broker' : 'controller'],
          ['quorum', '4@host-4:9093,5@host-5:9093,6@host-6:9093'],
        ]),
        flushMs: 1,
        crashMode: 'random',
        createLogger: () => createLogger((line) => note(`node ${id} ${line}`)),
        onFatalError: (error) => note(`node ${id} fatal ${String(error)}`),
      }),
  );
  for (const node of nodes) node.start();
  await time.runUntil(() => nodes.every((node) => node.running?.readiness.isReady), 30_000);

  const clock = time.clockFor('client');
  const runtime = {
    clock,
    random: random.fork('client'),
    connector: rpc.host('client', clock).connector,
    measuredRoundTripMs: (address?: string) => clientRoundTripMs(network, address),
  };
  const brokers = nodes.slice(0, 3).map(({ host }) => `${host}:9092`);
  const client = await run(openClient(runtime, { brokers }));
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  const producer = client.producer({ acks: 'all' });
  const send = (value: string) => run(producer.send({ topic: 't', value }));
  const findLeader = async () => (await run(client.admin.describeTopic('t'))).partitions[0]?.leader;
  await send('zażółć');
  onPhase?.('first write');
  await time.advance(60_000);
  onPhase?.('idle minute');

  const failovers: string[] = [];
  for (const [name, inject] of Object.entries(faults)) {
    const leader = nodes[((await findLeader()) ?? 0) - 1];
    if (leader === undefined) throw new Error(`there is no leader before the fault ${name}`);
    inject(leader);
    await time.advance(100);
    await send(name);
    if ((await findLeader()) !== leader.id) failovers.push(name);
    leader.resume();
    leader.start();
    await time.advance(15_000);
  }
  onPhase?.('failovers');

  const values: string[] = [];
  const read = async () => {
    for await (const record of client.consumer({ group: 'g', topics: ['t'], from: 'earliest' }))
      if (values.push(String(record.value)) > failovers.length) return;
  };
  await run(read());
  return { failovers, values, log, events: time.executedCount };
}

function createLogger(write: (line: string) => void): Logger {
  const log = (event: string, message: string, fields?: object): void =>
    write(
      `${event} ${message} ${JSON.stringify(fields, (_, value: unknown) => (typeof value === 'bigint' ? String(value) : value))}`,
    );
  const logger: Logger = { debug: log, info: log, warn: log, error: log, with: () => logger };
  return logger;
}
