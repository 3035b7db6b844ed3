/** A program that makes topics and deletes them again, for weeks. */
import { afterEach, expect, it } from 'vitest';
import { Session } from '../../../client/session.ts';
import { partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('does not carry what it wrote to them in the token of its session', async () => {
  cluster = new FakeCluster();
  cluster.createTopic('orders', 1);
  const hw = await cluster.connect();
  const producer = hw.producer();
  await cluster.run(producer.send({ topic: 'orders', value: 'v' }));
  const token = hw.session().token();
  for (const name of ['reply-1', 'reply-2']) {
    cluster.createTopic(name, 1);
    await cluster.run(producer.send({ topic: name, value: 'v' }));
    expect(hw.session().token()).not.toBe(token);
    cluster.topics.delete(name);
    cluster.changed();
    await cluster.time.advance(10);
    expect(hw.session().token()).toBe(token);
  }
});

it('keeps what another has written to a topic that it has not heard of yet', async () => {
  cluster = new FakeCluster();
  const hw = await cluster.connect();
  const elsewhere = new Session();
  const later = topicId('ffffffff-0000-4000-8000-000000000001');
  const position = { offset: offset(1), leaderEpoch: leaderEpoch(1) };
  elsewhere.advance(later, partitionNumber(0), position);
  hw.session().merge(elsewhere.token());
  cluster.createTopic('orders', 1);
  await cluster.time.advance(10);
  expect(hw.session().positionOf(later, partitionNumber(0))).toEqual(position);
});
