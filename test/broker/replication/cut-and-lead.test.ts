/** What a replica takes and knows while its log is being cut, and after it. */
import { expect, it } from 'vitest';
import type { ProduceResult } from '../../../broker/replication/core/effects.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { batch } from '../storage/batches.ts';
import { metadata, nodes } from './core/builders.ts';
import { dialledLeader } from './dialled-leader.ts';
import { loneReplica } from './lone-replica.ts';
import { scriptedLeader } from './scripted-leader.ts';

/** The batch of an idempotent producer with this sequence, as it comes from a client. */
function produceTo(driver: PartitionDriver, baseSequence: number): ProduceResult[] {
  const results: ProduceResult[] = [];
  const bytes = batch({ baseOffset: 0, producerId: 7, producerEpoch: 0, baseSequence });
  const header = readBatchHeader(bytes, 0);
  if (header.kind !== 'batch') throw new Error('a whole batch');
  const options = { acks: 'leader', deadlineMs: 1e9, expectedOffset: undefined } as const;
  driver.produce(bytes, header, options, (result) => results.push(result));
  return results;
}

/** Tells a replica who leads, and in which epoch. */
function leading(driver: PartitionDriver): (leader: number | undefined, epoch: number) => void {
  return (leader, epoch) => {
    const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
    const named = leader === undefined ? undefined : nodeId(leader);
    driver.step({ kind: 'metadata', metadata: metadata({ ...at, leader: named }) });
  };
}

it('takes nothing, and knows no duplicate, until its log is what it was elected with', async () => {
  const { world, log, driver } = await loneReplica(
    1,
    scriptedLeader(() => {}),
  );
  const produce = (sequence: number): ProduceResult[] => produceTo(driver, sequence);
  const lead = leading(driver);
  lead(1, 1);
  for (let sequence = 0; sequence < 3; sequence++) produce(sequence);
  await world.settle();
  lead(2, 2);

  // Something else is under way in the log when it is to be cut.
  world.stores.flushMs = 1_000;
  const flushed = log.flush();
  const at = { epoch: leaderEpoch(1), endOffset: offset(1) };
  const { streams: stream } = driver.state;
  const answer = { kind: 'diverged', ...at } as const;
  driver.step({ kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(2), answer });
  lead(undefined, 3);
  lead(1, 4);
  expect(produce(1)).toEqual([{ kind: 'failed', code: 'OVERLOADED', outcome: 'not-written' }]);

  await world.run(flushed);
  await world.settle(10_000);
  const [sent, next] = [produce(1), produce(2)];
  await world.settle(10_000);
  expect(sent).toMatchObject([{ receipt: { baseOffset: 1, isDuplicate: false } }]);
  expect(next).toMatchObject([{ receipt: { baseOffset: 2, isDuplicate: false } }]);
});

it('learns that what a cut leaves is stored, which it was not before', async () => {
  const { world, driver } = await loneReplica(
    1,
    scriptedLeader(() => {}),
  );
  const lead = leading(driver);
  lead(1, 1);
  for (let sequence = 0; sequence < 3; sequence++) produceTo(driver, sequence);
  expect(driver.state.log).toMatchObject({ end: 3, stored: 0 });
  lead(2, 2);
  const { streams: stream } = driver.state;
  const answer = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(2) } as const;
  driver.step({ kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(2), answer });
  await world.settle(10_000);
  expect(driver.state.log).toMatchObject({ end: 2, stored: 2, isCutting: false });
});

/** Node 1 has three records of epoch 1, and is elected in epoch 4 in the middle of a slow cut to the first. */
async function electedInCut() {
  const { world, driver, produce, dial } = await dialledLeader();
  await produce();
  await produce();
  const lead = leading(driver);
  lead(2, 2);
  world.stores.flushMs = 1_000;
  const { streams: stream } = driver.state;
  const answer = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
  driver.step({ kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(2), answer });
  await world.settle(500);
  lead(undefined, 3);
  lead(1, 4);
  expect(driver.log.endOffset).toBe(3);
  return { world, driver, dial };
}

it('begins the epoch in which it was elected meanwhile where the cut ends', async () => {
  const { world, driver } = await electedInCut();
  await world.settle(10_000);
  expect(driver.log.history).toEqual([
    { epoch: 1, startOffset: 0 },
    { epoch: 4, startOffset: 1 },
  ]);
});

it('gives a follower nothing of what is about to go, and its own records there afterwards', async () => {
  const { world, driver, dial } = await electedInCut();
  const link = dial(3);
  const sentFrom = () => link.frames.flatMap(({ batches }) => batches.map((one) => one.baseOffset));
  link.open({ incarnation: 3, stream: 1, logEnd: 1, epoch: 4 });
  await world.settle(10_000);
  expect(sentFrom()).toEqual([]);

  link.open({ incarnation: 3, stream: 2, logEnd: 1, epoch: 4 });
  produceTo(driver, 0);
  await world.settle(10_000);
  expect(sentFrom()).toEqual([1]);
});

it('holds appends back for the successor that was named while it waited to lead', async () => {
  const { world, driver } = await electedInCut();
  const successor = nodeId(3);
  const replicas = nodes(1, 3);
  driver.followMoves({ successor, replicas, isr: replicas, adding: [], removing: nodes(1) });
  await world.settle(10_000);
  expect(driver.state.role).toMatchObject({ kind: 'leader', handOver: { successor } });
});
