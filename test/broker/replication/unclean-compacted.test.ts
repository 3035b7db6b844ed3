/** A follower has copied part of a compacted log when its leader is lost, and with it what had replaced a record. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { decodeBatches, keyedBatch } from '../storage/cleaner/keyed-batches.ts';
import { readWhole } from '../storage/walk-world.ts';
import { metadata, nodes } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { scriptedLeader } from './scripted-leader.ts';

const whole = ['a', 'b', 'c', 'd'].map((key, baseOffset) =>
  keyedBatch({ baseOffset, epoch: 1 }, [{ key, value: 'v' }]),
);
const span = { baseOffset: 0, lastOffset: 0, leaderEpoch: 1, maxTimestamp: 1 };
const compacted = [emptyBatch(span), ...whole.slice(1)];

it('it copies anew from a leader that was elected uncleanly, once, and keeps aside what it had', async () => {
  const opens: number[] = [];
  // Each stream brings two batches.
  const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
    opens.push(logEnd);
    const opened = { slot, stream, leaderEpoch: epoch };
    const highWatermark = offset(4);
    const epochStart = offset(epoch === 1 ? 0 : 4);
    const value = { epochStart, from: logEnd, highWatermark };
    send({ opened: [{ ...opened, answer: { kind: 'start', value } }] });
    const bytes = Buffer.concat((epoch === 1 ? compacted : whole).slice(logEnd, logEnd + 2));
    const sent = { ...opened, baseOffset: logEnd, highWatermark, bytes: bytes.length };
    send({ batches: [sent] }, bytes);
  });
  const { world, log, driver } = await loneReplica(2, endpoint);
  const follow = (epoch: number, leader: number): Promise<void> => {
    const facts = {
      ...{ leader: nodeId(leader), isr: nodes(leader) },
      ...{ leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) },
      uncleanEpoch: epoch > 1 ? leaderEpoch(2) : undefined,
    };
    driver.step({ kind: 'metadata', metadata: metadata(facts, { isCompacted: true }) });
    return world.settle(1_000);
  };
  await follow(1, 1);
  await follow(2, 3);
  await follow(3, 3);

  const records = decodeBatches(await readWhole(world, log)).flatMap((batch) => batch.records);
  expect(records.map(({ key }) => key)).toEqual(['a', 'b', 'c', 'd']);
  expect(opens).toEqual([0, 2, 0, 2]);
  expect(await world.run(world.disk.mount(world.clock).list('/data/kept'))).toHaveLength(1);
});
