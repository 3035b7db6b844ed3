/** What a session keeps, and forgets, when one of its readers meets a cut. */
import { afterEach, expect, it } from 'vitest';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, readAll, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
afterEach(() => cluster.close());

/** A reader has received 30 records and handed out the first when the last ten are lost. */
async function cutUnderSlowReader() {
  cluster = new FakeCluster();
  const hw = await withRecords(cluster, 30);
  const topic = cluster.topics.get('orders');
  if (topic === undefined) throw new Error('there is a topic');
  const records = hw.reader({ topic: 'orders' })[Symbol.asyncIterator]();
  await cluster.run(nextRecord(records));
  await cluster.time.advance(50);
  cluster.elect(topic, 0, 2, 1);
  await cluster.time.advance(50);
  const readOn = async (): Promise<void> => {
    while ((await records.next()).done !== true);
  };
  return { hw, topic, records, told: () => cluster.run(rejection(readOn())) };
}

it('a loss is told once, though lost records still waited to be handed out', async () => {
  const { hw, told } = await cutUnderSlowReader();
  expect(await told()).toMatchObject({ code: 'POSITION_LOST' });
  expect(await cluster.run(readAll(hw, { topic: 'orders', follow: false }))).toHaveLength(20);
});

it('a loss is told to the next reader where the loop was left before it came to it', async () => {
  const { hw, records } = await cutUnderSlowReader();
  await records.return?.();
  const reading = readAll(hw, { topic: 'orders', follow: false });
  expect(await cluster.run(rejection(reading))).toMatchObject({ code: 'POSITION_LOST' });
});

it('what the session has written since is not forgotten with it', async () => {
  const { hw, topic, told } = await cutUnderSlowReader();
  await writeRecords({ cluster, hw }, 20, 40);
  expect(await told()).toMatchObject({ code: 'POSITION_LOST' });
  expect(hw.session().positionOf(topic.topicId, partitionNumber(0))?.offset).toBe(40);
});
