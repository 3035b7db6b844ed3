/** The replica that takes the place of one in which bad bytes were found, while their mark is on its way to the disk. */
import { expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import {
  after,
  clusterOf,
  nodes,
  state,
  theTopic,
  topicWith,
} from '../../proto/metadata/metadata-builders.ts';
import { flipBit } from '../../support/runtime/disk-damage.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from '../storage/batches.ts';
import { created, opened } from './election-images.ts';
import { tableOfNode2 } from './table-of-node2.ts';

const key = { topicId: theTopic, partition: partitionNumber(0) };

async function marking(image: typeof created) {
  const { world, table } = await tableOfNode2({ compactionCheckMs: 100 });
  await world.run(table.start(clusterOf(1, 2, 3)));
  const [log] = await world.run(world.directory.create([key]));
  if (log === undefined) throw new Error('there is a log');
  log.append([0, 1].map((baseOffset) => batch({ baseOffset, epoch: 1, payload: 100 })));
  await world.run(log.flush());
  table.apply(image);
  await world.settle();
  const [former] = table.replicas();
  if (former === undefined) throw new Error('the replica is hosted');
  flipBit(world.disk, `/data/logs/${logName(key)}/00000000000000000000.log`, 8 * 300);
  world.stores.flushMs = 500;
  await world.time.runUntil(() => log.damage !== undefined, 10_000);
  const next = async () => {
    await world.time.runUntil(
      () => ![undefined, former].includes([...table.replicas()][0]),
      10_000,
    );
    return [...table.replicas()][0]?.state;
  };
  return { world, table, former, next };
}

it('counts an epoch as verified only once it survives a loss of power', async () => {
  const { world, table, former, next } = await marking(created);
  await world.settle(250);
  former.step({ kind: 'leader-reachable', node: nodeId(1) });
  const none = offset(0);
  const answer = { kind: 'start', from: offset(2), epochStart: none, watermark: none } as const;
  const at = { stream: former.state.streams, leaderEpoch: leaderEpoch(1) };
  former.step({ kind: 'stream-answered', ...at, answer });
  table.apply(opened);
  expect(await next()).toMatchObject({ verifiedEpoch: 1 });
  world.powerLoss(new SeededRandom(1), 'drop');
  await world.start();
  expect(world.directory.get(key)?.verifiedEpoch).toBe(1);
});

it('does not lead on in the epoch that the former has resigned', async () => {
  const unclean = { leaderEpoch: leaderEpoch(2), uncleanEpoch: leaderEpoch(2) };
  const led = after(clusterOf(1, 2, 3), topicWith(state([2, 3], unclean)));
  const { table, former, next } = await marking(led);
  expect(former.state.role.kind).toBe('leader');
  const alone = state([2, 3], { ...unclean, isr: nodes(2), partitionEpoch: partitionEpoch(2) });
  table.apply(after(led, record('partitionChanged', { topicId: theTopic, state: alone })));
  expect(await next()).toMatchObject({ role: { kind: 'promised' } });
});
