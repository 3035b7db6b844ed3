/**
 * Captures peer link traffic during bootstrap, replication, elections and a controller transfer.
 */
import { createServer, connect as dial, type Server, type Socket } from 'node:net';
import { connect } from '../../../client/index.ts';
import { waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { capture, capturedIds, voters } from './captured-cluster.ts';

/** One connection: the bytes that the dialing node sent (`there`) and received (`back`). */
export interface Conversation {
  readonly there: Buffer[];
  readonly back: Buffer[];
}

export async function captureWire(): Promise<readonly Conversation[]> {
  const conversations: Conversation[] = [];
  await capture({
    addresses: (at) => ({ listen: at(0), 'peer-listen': at(2), 'advertised-peer-listen': at(1) }),
    voterAddress: 1,
    proxy: (port) => proxy(port(1), port(2), conversations),
    work: (at) => work(capturedIds.map((id) => at(id, 0))),
  });
  return conversations;
}

async function work(brokers: readonly string[]): Promise<void> {
  const client = await connect({ brokers });
  const partition = { topic: 'golden', partition: 0 };
  await client.admin.createTopic({ name: 'golden', partitions: 1, replicationFactor: 3 });
  const producer = client.producer();
  for (const acks of ['all', 'semi-sync'] as const)
    for (let count = 0; count < 5; count++)
      await producer.send({ ...partition, value: `${acks} ${count}` }, { acks });
  const leader = await waitForLeader(client, partition, 3);
  const [info] = (await client.admin.describeTopic('golden')).partitions;
  await client.admin.electLeader(partition, { leader: pickOther(info?.replicas ?? [], leader) });
  const { controller = 1 } = await client.admin.describeCluster();
  await client.admin.transferController(pickOther(voters, controller));
  await producer.send({ ...partition, value: 'last' });
  await producer.close();
  await client.close();
}

function pickOther(nodes: readonly number[], excluded: number): number {
  return nodes.find((node) => node !== excluded) ?? excluded;
}

function proxy(listen: number, target: number, conversations: Conversation[]): Server {
  const server = createServer((dialler: Socket) => {
    const acceptor = dial(target, '127.0.0.1');
    const conversation: Conversation = { there: [], back: [] };
    conversations.push(conversation);
    dialler.on('data', (chunk: Buffer) => conversation.there.push(chunk));
    acceptor.on('data', (chunk: Buffer) => conversation.back.push(chunk));
    dialler.pipe(acceptor);
    acceptor.pipe(dialler);
    for (const [own, other] of [
      [dialler, acceptor],
      [acceptor, dialler],
    ] as const)
      own.on('error', () => other.destroy()).on('close', () => other.destroy());
  });
  return server.listen(listen, '127.0.0.1');
}
