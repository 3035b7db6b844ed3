/** A broker that stops in order still has its clients for a second, and hears of nothing in it. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import { batch } from '../../broker/log/batches.ts';
import { runningCluster } from './calm-cluster.ts';
import type { PlacedPartition } from './sim-cluster.ts';
import type { SimNode } from './sim-node.ts';

/** Three brokers, and a client that follows the first of them. */
async function following(assignment = [[3, 4]]) {
  const { world, cluster, client } = await runningCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const [followed] = cluster.brokers as [SimNode];
  const brokers = cluster.addresses.filter((address) => address.startsWith(followed.host));
  const follower = await time.complete(openClient(cluster.clientMachine('f'), { brokers }), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  return { time, cluster, client, followed, follower, brokers };
}

it('a client that follows a broker which stops hears at once of a lead that moves meanwhile', async () => {
  const { time, client, followed, follower } = await following([
    [3, 4],
    [2, 3],
  ]);
  const producer = follower.producer();
  const send = (partition: number) => producer.send({ topic: 't', partition, value: 'v' });
  // Its stream to that broker makes it wait for as long as it may.
  await time.complete(Promise.all([send(0), send(1)]), 30_000);

  followed.restart();
  await time.advance(200);
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, { leader: 4 }), 200);
  await time.advance(100);
  await time.complete(send(0), 100);
  expect(followed.state).toBe('stopping');
});

it('a change that a stopping broker was passing on is soon made through another', async () => {
  const { time, followed, follower } = await following();
  followed.restart();
  for (let change = 0; change < 30; change++)
    await time.complete(follower.admin.alterTopic('t', { 'retention.ms': 1e9 + change }), 100);
});

it('who waits for a revision at a broker that stops is told at once to ask elsewhere', async () => {
  const { time, cluster, followed, brokers } = await following();
  const channel = cluster.clientMachine('w').connector.connect(brokers.join(), 'control');
  const request = { topics: [], minRevision: revision(1_000), linearizable: false };
  const waiting = channel.unary(metadataService.getMetadata, request, { deadlineMs: 10_000 });
  const refused = expect(waiting).rejects.toMatchObject({ code: 'SHUTTING_DOWN' });
  await time.advance(20);
  followed.restart();
  await time.complete(refused, 300);
});

it('events that a stopping broker was telling go on through another', async () => {
  const { time, client, followed, follower } = await following();
  const events = follower.admin.events({ follow: true, subject: 'later' });
  const first = events[Symbol.asyncIterator]().next();
  await time.advance(20);
  followed.restart();
  await time.advance(200);
  await time.complete(client.admin.createTopic({ name: 'later', assignment: [[3, 4]] }), 100);
  expect((await time.complete(first, 300)).value).toMatchObject({ subject: 'later' });
});

it('a write that comes late on an open stream is refused, and not left in doubt', async () => {
  const { time, cluster, followed, brokers } = await following([[2, 3]]);
  const channel = cluster.clientMachine('w').connector.connect(brokers.join(), 'control');
  const { topic } = cluster.partitions()[0] as PlacedPartition;
  const answers: unknown[] = [];
  const stream = channel.stream(produceService.produceStream, {
    onMessage: ({ partitions }) => answers.push(partitions[0]?.outcome?.value),
    onClose: () => undefined,
  });
  await time.advance(20);
  followed.restart();
  await time.advance(700);

  const bytes = batch({ baseOffset: 0 });
  const place = { topicId: topic.topicId, topic: '', partition: partitionNumber(0) };
  const partitions = [{ ...place, records: [], batchBytes: bytes.length }];
  stream.send({ requestId: 1, acks: 'all', timeoutMs: 0, batches: [bytes], partitions });
  await time.advance(20);
  expect(answers).toMatchObject([{ code: 'NOT_LEADER', maybeWritten: false }]);
});
