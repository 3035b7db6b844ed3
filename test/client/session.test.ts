import { afterEach, describe, expect, it } from 'vitest';
import { Session } from '../../client/session.ts';
import { partitionNumber, topicId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import { FakeCluster } from './support/fake-cluster.ts';

describe('read-your-writes Session', () => {
  const topic = topicId('00000000-0000-4000-8000-000000000001');
  const partition = partitionNumber(3);

  const at = (value: number, epoch: number) => ({
    offset: offset(value),
    leaderEpoch: leaderEpoch(epoch),
  });

  it('only moves a position forward', () => {
    const session = new Session();
    session.advance(topic, partition, at(10, 2));
    session.advance(topic, partition, at(8, 2));
    expect(session.positionOf(topic, partition)).toEqual(at(10, 2));
    session.advance(topic, partition, at(12, 3));
    expect(session.positionOf(topic, partition)).toEqual(at(12, 3));
  });

  it('keeps a higher offset from an older epoch, so that its loss can be reported', () => {
    const session = new Session();
    session.advance(topic, partition, at(10, 1));
    session.advance(topic, partition, at(9, 2));
    expect(session.positionOf(topic, partition)).toEqual(at(10, 1));
  });

  it('merges the positions from the serialized token of another session', () => {
    const session = new Session();
    session.advance(topic, partition, at(10, 2));
    const other = new Session(session.token());
    other.advance(topic, partitionNumber(4), at(1, 1));
    expect(other.positionOf(topic, partition)).toEqual(at(10, 2));
    session.merge(other.token());
    expect(session.positionOf(topic, partitionNumber(4))).toEqual(at(1, 1));
    session.forget(topic, partition);
    expect(session.positionOf(topic, partition)).toBeUndefined();
  });

  it('round-trips a token with the maximum number of partitions', { tags: 'slow' }, () => {
    const session = new Session();
    const last = partitionNumber(limits.maxReadPartitions - 1);
    for (let number = 0; number <= last; number++)
      session.advance(topic, partitionNumber(number), at(Number.MAX_SAFE_INTEGER, 2 ** 31));
    expect(new Session(session.token()).positionOf(topic, last)?.leaderEpoch).toBe(2 ** 31);
  });

  it('checks each topic once for deletion, regardless of its partition count', () => {
    const session = new Session();
    for (let number = 0; number < 1_000; number++)
      session.advance(topic, partitionNumber(number), at(1, 1));
    const checked: string[] = [];
    session.forgetDeleted({ has: (id) => checked.push(id) > 0 });
    expect(checked).toEqual([topic]);
  });

  it('rejects malformed tokens', () => {
    const encode = (value: unknown) => Buffer.from(JSON.stringify(value)).toString('base64url');
    const wrong = [
      '',
      'x',
      encode({}),
      encode([2, []]),
      encode([1, [['nothing/1', 1, 1]]]),
      encode([1, [[`${topic}/1`, -1, 1]]]),
      encode([1, [[`${topic}/1`, 1.5, 1]]]),
      encode([1, [[`${topic}/x`, 1, 1]]]),
      encode([1, [null]]),
    ];
    for (const token of wrong) expect(() => new Session(token), token).toThrowError(/token/);
  });
});

describe('the default read-your-writes session of a client', () => {
  let cluster: FakeCluster;

  afterEach(() => cluster.close());

  it('drops deleted topics from its token', async () => {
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

  it('keeps a merged position for a topic that is not in the metadata yet', async () => {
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
});
