/** A broker that stops in order hears of nothing any more, and keeps no client waiting or in doubt. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { revision } from '../../../proto/model/offset.ts';
import { startCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

/** Three brokers, and a client that follows the first of them. */
async function following(assignment = [[3, 4]]) {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const [followed] = cluster.brokers as [SimNode];
  const brokers = cluster.addresses.filter((address) => address.startsWith(followed.host));
  const follower = await time.complete(openClient(cluster.clientRuntime('f'), { brokers }), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  return { time, cluster, client, followed, follower, brokers };
}

it('a client that follows a broker which stops hears at once of a lead that moves meanwhile', async () => {
  const { time, cluster, client, followed, follower, brokers } = await following([
    [3, 4],
    [2, 3],
  ]);
  const producer = follower.producer();
  const send = (partition: number) => producer.send({ topic: 't', partition, value: 'v' });
  await time.complete(Promise.all([send(0), send(1)]), 30_000);
  // A stream that has not said what it wants makes that broker wait for as long as it may.
  const channel = cluster.clientRuntime('w').connector.connect(brokers.join(), 'control');
  channel.stream(adminService.watchEvents, { onMessage() {}, onClose() {} });
  await time.advance(20);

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
  const channel = cluster.clientRuntime('w').connector.connect(brokers.join(), 'control');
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

it('idle producers, readers and members do not hold up a stop, and go on behind it', async () => {
  const { time, followed, follower } = await following([[2, 3]]);
  const producer = follower.producer();
  const send = (value: string) => producer.send({ topic: 't', value });
  const loops = [
    follower.reader({ topic: 't', from: 'earliest' }),
    follower.consumer({ group: 'g', topics: ['t'], from: 'earliest' }),
  ].map((source) => source[Symbol.asyncIterator]());
  const read = () =>
    Promise.all(loops.map((loop) => loop.next().then((next) => !next.done && next.value.text())));
  await time.complete(send('before'), 30_000);
  expect(await time.complete(read(), 30_000)).toEqual(['before', 'before']);

  followed.restart();
  await time.advance(500);
  expect(followed.state).toBe('up');
  await time.complete(send('behind'), 1_000);
  expect(await time.complete(read(), 30_000)).toEqual(['behind', 'behind']);
});

it('a write that crosses the end of its stream is not left in doubt', async () => {
  const { time, cluster, client, followed, follower } = await following([[2, 3]]);
  // Its stream is on the same connection, and ends first.
  await time.complete(follower.producer().send({ topic: 't', value: 'idle' }), 30_000);
  // It sends nothing again that may have been written.
  const producer = follower.producer({ idempotent: false });
  const send = (value: string) => producer.send({ topic: 't', value });
  await time.complete(send('before'), 30_000);
  cluster.rpc.hold('f', followed.host);
  const late = send('late');
  await time.advance(20);
  followed.restart();
  cluster.rpc.hold(followed.host, 'f');
  await time.advance(500);
  cluster.rpc.release(followed.host, 'f');
  cluster.rpc.release('f', followed.host);
  await time.complete(late, 5_000);
  expect(
    await time.complete(client.producer().send({ topic: 't', value: 'v' }), 5_000),
  ).toMatchObject({ offset: 3n });
});
