/** A replica that ends while its log is being cut. */
import { expect, it } from 'vitest';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { after, clusterOf, state, theTopic } from '../../proto/metadata/metadata-builders.ts';
import { batch } from '../storage/batches.ts';
import { created } from './election-images.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const key = { topicId: theTopic, partition: partitionNumber(0) };

/** Node 2 follows with two batches of two records. Its log rests, and has just been asked for a slow cut. */
async function cutting({ start, to }: { readonly start: number; readonly to: number }) {
  const { world, table, node } = await tableOfNode2();
  const failures: unknown[] = [];
  node.fail = (error) => void failures.push(error);
  await world.run(table.start(clusterOf(1, 2, 3)));
  const [log] = await world.run(world.directory.create([key]));
  if (log === undefined) throw new Error('the log is made');
  log.append([0, 2].map((baseOffset) => batch({ baseOffset, count: 2, epoch: 1 })));
  log.setHighWatermark(offset(start));
  await world.run(log.deleteRecords(offset(start)));
  table.apply(created);
  await world.settle(20_000);

  world.stores.flushMs = 1_000;
  const [driver] = table.replicas();
  if (driver === undefined) throw new Error('the replica is hosted');
  driver.step({ kind: 'leader-reachable', node: nodeId(1) });
  const answer = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(to) } as const;
  const { streams: stream } = driver.state;
  driver.step({ kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(1), answer });
  expect(driver.state.log).toMatchObject({ end: to, isCutting: true });
  return { world, table, log, failures };
}

/** The log begins inside a batch: it is cut to the base of that, and then begun anew. */
const inTwoSteps = { start: 1, to: 1 };

it.each([
  ['has not begun', { start: 0, to: 2 }, 0],
  ['takes two steps', inTwoSteps, 500],
])('the node goes on where a topic is deleted under a cut that %s', async (_, cut, afterMs) => {
  const { world, table, failures } = await cutting(cut);
  if (afterMs > 0) await world.settle(afterMs);
  table.apply(after(created, record('topicDeleted', { topicId: theTopic })));
  await world.settle(20_000);
  expect(failures).toEqual([]);
  expect([...world.directory.keys()]).toEqual([]);
});

it('a stop between the steps of a cut is one in order', async () => {
  const { world, table, failures } = await cutting(inTwoSteps);
  table.stop();
  await world.run(table.settled().then(() => world.directory.close({ brokerEpoch: undefined })));
  await world.settle(20_000);
  expect(failures).toEqual([]);
  expect(world.fatal).toBeUndefined();
});

it('the replica that takes its place begins with what the cut leaves', async () => {
  const { world, table, log } = await cutting({ start: 0, to: 2 });
  void log.markDamage(offset(1));
  // Any change takes it out for its bad bytes, and in a round it is asked again what it has.
  const led = state([1, 2, 3], { partitionEpoch: partitionEpoch(2) });
  const changed = after(created, record('partitionChanged', { topicId: theTopic, state: led }));
  table.apply(changed);
  expect([...table.replicas()]).toEqual([]);
  const epochs = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(3) };
  const round = state([1, 2, 3], { ...epochs, leader: undefined, roundPurpose: 'leader-lost' });
  table.apply(after(changed, record('roundOpened', { topicId: theTopic, state: round })));
  await world.settle(20_000);
  expect(log.logEndOffset).toBe(2);
  expect(table.find(theTopic, key.partition)?.state.log).toMatchObject({ end: 2, stored: 2 });
  table.stop();
});
