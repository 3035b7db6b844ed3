/** A follower whose leader has deleted all that it has, and whose machine dies while its log begins anew. */
import { expect, it } from 'vitest';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { batch } from '../storage/batches.ts';
import { metadata } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { scriptedLeader } from './scripted-leader.ts';

it('what was never committed is not taken for committed by the next start', async () => {
  const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
    const opened = { slot, stream, leaderEpoch: epoch };
    if (logEnd > 0) {
      const answer = { kind: 'reset', value: { logStart: offset(10) } } as const;
      return send({ opened: [{ ...opened, answer }] });
    }
    const start = { epochStart: offset(0), from: offset(0) };
    const value = { ...start, highWatermark: offset(0) };
    send({ opened: [{ ...opened, answer: { kind: 'start', value } }] });
    const bytes = Buffer.concat([0, 1, 2].map((baseOffset) => batch({ baseOffset, epoch: 1 })));
    const entry = { ...opened, baseOffset: offset(0), highWatermark: offset(1) };
    send({ batches: [{ ...entry, bytes: bytes.length }] }, bytes);
  });
  const { world, log, driver } = await loneReplica(2, endpoint);
  const follow = (epoch: number): void => {
    const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
    driver.step({ kind: 'metadata', metadata: metadata(at) });
  };
  follow(1);
  await world.settle(20_000);
  expect([log.highWatermark, log.logEndOffset]).toEqual([1, 3]);

  world.stores.flushMs = 1_000;
  follow(2);
  await world.settle(500);
  expect(driver.state.log.start).toBe(10);
  await world.crash();
  const again = world.log();
  expect([again.highWatermark, again.logEndOffset]).toEqual([1, 3]);
});
