/** Records that the leader has deleted go at its followers too, also at one that was away meanwhile. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { batch } from '../storage/batches.ts';
import { leader, metadata, nodes, only, produce, stored, take } from './core/builders.ts';
import { dialledLeader } from './dialled-leader.ts';
import { loneReplica } from './lone-replica.ts';
import { scriptedLeader } from './scripted-leader.ts';

it('a follower that comes back is told of the start, though nothing is written any more', async () => {
  const { world, driver, produce, commit, dial } = await dialledLeader();
  for (let n = 0; n < 3; n++) await produce();
  await commit();
  await world.run(driver.deleteRecords(offset(2)));
  const { frames, open } = dial(2);
  open({ incarnation: 12, stream: 1, logEnd: 3 });
  await world.settle();
  expect(frames.flatMap(({ batches }) => batches)).toMatchObject([{ baseOffset: 3 }]);
  const told = frames.flatMap(({ watermarks }) => watermarks);
  expect(told).toMatchObject([{ highWatermark: 4, logStart: 2 }]);
});

it('a start inside a batch is told once the follower has that batch', async () => {
  const { world, driver, produce, commit, dial } = await dialledLeader({ tailCacheBytes: 0 });
  await produce(5);
  await commit();
  await world.run(driver.deleteRecords(offset(3)));
  const { frames, open } = dial(2);
  open({ incarnation: 12, stream: 1, logEnd: 1 });
  await world.settle(1_000);
  const brought = frames.findIndex(({ batches }) => batches.length > 0);
  expect(frames[brought]?.batches).toMatchObject([{ baseOffset: 1 }]);
  const told = frames.slice(brought).flatMap(({ watermarks }) => watermarks);
  expect(told).toMatchObject([{ logStart: 3 }]);
});

it('a follower that ends inside the batch with the start, as compaction makes them, begins anew', async () => {
  const { world, driver, produce, commit, dial } = await dialledLeader({ tailCacheBytes: 0 });
  await produce(5);
  await commit();
  await world.run(driver.deleteRecords(offset(4)));
  const { frames, open } = dial(2);
  open({ incarnation: 12, stream: 1, logEnd: 2 });
  await world.settle(1_000);
  const answers = frames.flatMap(({ opened }) => opened).map(({ answer }) => answer);
  expect(answers).toEqual([{ kind: 'reset', value: { logStart: 4 } }]);
});

it('a start above the watermark that the follower knows comes with a higher one, and counts', async () => {
  const starts: unknown[] = [];
  const endpoint = scriptedLeader(
    ({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
      const none = offset(0);
      const value = { from: logEnd, epochStart: none, highWatermark: none };
      send({ opened: [{ slot, stream, leaderEpoch: epoch, answer: { kind: 'start', value } }] });
      for (let at = 0; at < 6; at++) {
        const bytes = batch({ baseOffset: at, payload: 100, epoch: 1 });
        const entry = { slot, stream, leaderEpoch: epoch, baseOffset: offset(at) };
        send({ batches: [{ ...entry, highWatermark: none, bytes: bytes.length }] }, bytes);
      }
      const mark = { slot, stream, leaderEpoch: epoch };
      send({ watermarks: [{ ...mark, highWatermark: offset(6), logStart: offset(3) }] });
    },
    ({ logStart }) => void starts.push(logStart),
  );
  const { world, driver } = await loneReplica(2, endpoint);
  driver.step({ kind: 'metadata', metadata: metadata({ leaderEpoch: leaderEpoch(1) }) });
  await world.settle(1_000);
  expect(driver.highWatermark).toBe(6);
  expect(driver.log.startOffset).toBe(3);
  expect([starts[0], starts.at(-1)]).toEqual([0, 3]);
});

it('who still has what the leader has deleted does not join the in-sync set', () => {
  const state = leader({ isr: nodes(1, 2) });
  produce(state, { count: 4 });
  stored(state, 4);
  const report = (follower: number, logStart: number) =>
    take(state, {
      ...{ kind: 'follower-reported', follower: nodeId(follower), stream: 1 },
      ...{ brokerEpoch: brokerEpoch(follower), leaderEpoch: leaderEpoch(1) },
      ...{ logEnd: offset(4), storedEnd: offset(4), logStart: offset(logStart) },
    });
  report(2, 0);
  take(state, { kind: 'log-start', offset: offset(2) });
  expect(only(report(3, 0), 'propose')).toEqual([]);
  report(3, 2);
  const [asked] = only(take(state, { kind: 'tick', nowMs: 10, ableToServeMs: 10 }), 'propose');
  expect(asked?.proposal.isr.map((member) => member.nodeId)).toEqual([1, 2, 3]);
});
