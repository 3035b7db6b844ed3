import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** Two batches of three records each. */
async function open() {
  cluster = new FakeCluster();
  cluster.createTopic('orders');
  const hw = await cluster.connect();
  const producer = hw.producer();
  for (const some of [
    ['0', '1', '2'],
    ['3', '4', '5'],
  ]) {
    const records = some.map((value) => ({ topic: 'orders', value }));
    await cluster.run(producer.sendBatch(records, { atomic: true }));
  }
  return hw;
}

it('questions that do not wait for each other are answered in order, and no record is left out', async () => {
  const hw = await open();
  const iterator = hw.reader({ topic: 'orders', follow: false })[Symbol.asyncIterator]();
  const asked = Array.from({ length: 8 }, () => iterator.next());
  const answers = await cluster.run(Promise.all(asked));
  const texts = answers.map(({ value, done }) => (done === true ? 'done' : value.text()));
  expect(texts).toEqual(['0', '1', '2', '3', '4', '5', 'done', 'done']);
});

it('a second loop is refused while the first one reads, which goes on', async () => {
  const hw = await open();
  const reader = hw.reader({ topic: 'orders', follow: false });
  const first = reader[Symbol.asyncIterator]();
  expect((await cluster.run(nextRecord(first))).text()).toBe('0');
  const second = reader.batches();
  expect(await cluster.run(rejection(second.next()))).toMatchObject({ code: 'INVALID_REQUEST' });
  expect((await cluster.run(nextRecord(first))).text()).toBe('1');
});

it('who waits for a reader to catch up hears what ended it before', async () => {
  const hw = await open();
  const lost = hw.reader({ topic: 'nowhere' });
  const noTopic = rejection(lost.caughtUp());
  const noRecords = rejection(lost[Symbol.asyncIterator]().next());
  expect(await cluster.run(noTopic)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  expect(await cluster.run(noRecords)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  const closed = hw.reader({ topic: 'orders' });
  const early = rejection(closed.caughtUp());
  await closed.close();
  expect(await cluster.run(early)).toMatchObject({ code: 'CLOSED' });
  expect(await cluster.run(rejection(closed.caughtUp()))).toMatchObject({ code: 'CLOSED' });
});

it('a read that has come to its end has caught up, also where a partition had nothing', async () => {
  const hw = await open();
  const topic = cluster.topics.get('orders');
  if (topic !== undefined) cluster.grow(topic, 2);
  await cluster.time.advance(10);
  const reader = hw.reader({ topic: 'orders', follow: false });
  const records = reader[Symbol.asyncIterator]();
  while ((await cluster.run(records.next())).done !== true);
  expect(reader.isCaughtUp).toBe(true);
  await cluster.run(reader.caughtUp());
});

it('a read up to the end that begins behind it does what it was told to do out of range', async () => {
  const hw = await open();
  const read = async (onOutOfRange: 'fail' | 'earliest' | 'latest'): Promise<string[]> => {
    const texts: string[] = [];
    const from = { offset: 99n };
    for await (const record of hw.reader({ topic: 'orders', from, follow: false, onOutOfRange }))
      texts.push(record.text());
    return texts;
  };
  expect(await cluster.run(rejection(read('fail')))).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  expect(await cluster.run(read('earliest'))).toEqual(['0', '1', '2', '3', '4', '5']);
  expect(await cluster.run(read('latest'))).toEqual([]);
});
