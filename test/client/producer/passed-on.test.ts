import { afterEach, expect, it } from 'vitest';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord } from '../support/records.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

it('a record that was read is passed on with its headers as they are', async () => {
  cluster = new FakeCluster();
  for (const topic of ['orders', 'bills']) cluster.createTopic(topic);
  const hw = await cluster.connect();
  const producer = hw.producer();
  const headers: [string, string | null][] = [
    ['trace', 'one'],
    ['trace', 'two'],
    ['empty', null],
  ];
  await cluster.run(producer.send({ topic: 'orders', value: 'v', headers }));
  const read = await cluster.run(nextRecord(hw.reader({ topic: 'orders' })));
  const { key, value } = read;
  await cluster.run(producer.send({ topic: 'bills', key, value, headers: read.headers }));
  const passedOn = await cluster.run(nextRecord(hw.reader({ topic: 'bills' })));
  expect(passedOn.headers).toEqual(read.headers);
  expect(passedOn.headers.map(({ key: name, value: text }) => [name, text?.toString()])).toEqual([
    ['trace', 'one'],
    ['trace', 'two'],
    ['empty', undefined],
  ]);
});
