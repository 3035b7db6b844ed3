/** A leader says that the logs part at a place where no batch of the follower ends. */
import { expect, it } from 'vitest';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { batch } from '../storage/batches.ts';
import { metadata } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { scriptedLeader } from './scripted-leader.ts';

it('the replica stops with the batches before it, to be opened again, and its node goes on', async () => {
  const endpoint = scriptedLeader(({ slot, stream, leaderEpoch: epoch }, send) => {
    const opened = { slot, stream, leaderEpoch: epoch };
    if (epoch === 2) {
      const value = { epoch: leaderEpoch(1), endOffset: offset(15) };
      return send({ opened: [{ ...opened, answer: { kind: 'diverging', value } }] });
    }
    const begin = offset(0);
    const value = { epochStart: begin, from: begin, highWatermark: begin };
    send({ opened: [{ ...opened, answer: { kind: 'start', value } }] });
    const bytes = Buffer.concat(
      [0, 10].map((baseOffset) => batch({ baseOffset, count: 10, epoch })),
    );
    send(
      { batches: [{ ...opened, baseOffset: begin, highWatermark: begin, bytes: bytes.length }] },
      bytes,
    );
  });
  const { world, driver, failures } = await loneReplica(2, endpoint);
  driver.step({ kind: 'metadata', metadata: metadata() });
  await world.settle(1_000);
  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata(next) });
  await world.settle(1_000);
  expect(failures).toMatchObject([{ code: 'DAMAGED_LOG', logEndOffset: 10 }]);
  expect(driver.state.role).toMatchObject({ kind: 'stopped', why: 'log-failed' });
  // Whoever looks for room opens it again then.
  expect(driver.log.checkAppend(100)).toBeUndefined();
});
