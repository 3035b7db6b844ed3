/** A reader for whom bytes came from the disk, and whose replica was cut before it took them. */
import { expect, it } from 'vitest';
import { scanBatches } from '../../../client/reader/fetch-buffer.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { metadata, nodes } from '../replication/core/builders.ts';
import { startReplica } from '../replication/support/replica-fixture.ts';
import { scriptedLeader } from '../replication/support/scripted-leader.ts';
import { batch } from '../storage/batches.ts';
import { readerOf, room } from './reader-of.ts';

/** A follower of three committed records, of which the leader that comes next has the first alone, and two of its own. */
async function cutFollower() {
  const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
    const opened = { slot, stream, leaderEpoch: epoch };
    if (epoch === 2 && logEnd === 3) {
      const value = { epoch: leaderEpoch(1), endOffset: offset(1) };
      return send({ opened: [{ ...opened, answer: { kind: 'diverging', value } }] });
    }
    const start = { epochStart: logEnd, from: logEnd, highWatermark: logEnd };
    send({ opened: [{ ...opened, answer: { kind: 'start', value: start } }] });
    const added = [0, 1, 2].slice(logEnd);
    const bytes = Buffer.concat(added.map((baseOffset) => batch({ baseOffset, epoch })));
    const sent = { ...opened, baseOffset: logEnd, highWatermark: offset(3), bytes: bytes.length };
    send({ batches: [sent] }, bytes);
  });
  const { world, driver } = await startReplica(2, endpoint, { tailCacheBytes: 0 });
  driver.step({ kind: 'metadata', metadata: metadata({}) });
  await world.settle(20_000);
  const cut = async (): Promise<void> => {
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    const unclean = { ...next, uncleanEpoch: leaderEpoch(2), isr: nodes(1) };
    driver.step({ kind: 'metadata', metadata: metadata(unclean) });
    await world.settle(20_000);
  };
  return { world, driver, cut };
}

it('is told that the end it reads up to was cut off, though the log is as long again', async () => {
  const { driver, cut } = await cutFollower();
  const reader = readerOf(driver, { endOffset: offset(3), endEpoch: leaderEpoch(1) });
  expect(reader.step(room)).toMatchObject({ kind: 'reading' });
  await cut();
  const part = { failure: { code: 'POSITION_LOST' } };
  expect(reader.step(room)).toMatchObject({ kind: 'failed', part });
});

it('is given what is in the log now, not what was cut', async () => {
  const { world, driver, cut } = await cutFollower();
  const reader = readerOf(driver);
  const fromDisk = async (): Promise<void> => {
    const step = reader.step(room);
    if (step.kind !== 'reading') throw new Error(step.kind);
    await world.run(step.done);
  };
  await fromDisk();
  await cut();
  await fromDisk();
  const step = reader.step(room);
  const buffers = step.kind === 'batches' ? step.read.buffers : [];
  const epochs = scanBatches(Buffer.concat(buffers)).map((header) => header.leaderEpoch);
  expect(epochs).toEqual([1, 2, 2]);
});
