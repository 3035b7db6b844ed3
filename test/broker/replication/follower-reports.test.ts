/** What a follower tells its leader, and how often: each frame wakes two nodes. */
import { beforeEach, expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { hang, onOperation } from '../../../proto/ports/memory/disk-faults.ts';
import { batch } from '../log/batches.ts';
import { metadata } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { type Opening, type SendFrame, scriptedLeader } from './scripted-leader.ts';

const start = { from: offset(0), epochStart: offset(0), highWatermark: offset(0) };
let reports: { readonly logEnd: number; readonly storedEnd: number | undefined }[];
let sendBatch: (baseOffset: number) => void;

/** A follower whose stream has begun, and that has told so. */
async function follower() {
  const onOpening = ({ slot, stream, leaderEpoch: epoch }: Opening, send: SendFrame): void => {
    send({
      opened: [{ slot, stream, leaderEpoch: epoch, answer: { kind: 'start', value: start } }],
    });
    sendBatch = (baseOffset) => {
      const bytes = batch({ baseOffset, payload: 1_200, epoch: 1 });
      const place = { slot, stream, leaderEpoch: epoch, baseOffset: offset(baseOffset) };
      send({ batches: [{ ...place, highWatermark: offset(0), bytes: bytes.length }] }, bytes);
    };
  };
  const replica = await loneReplica(
    2,
    scriptedLeader(onOpening, ({ logEnd, storedEnd }) => void reports.push({ logEnd, storedEnd })),
    { reserveBytes: 0 },
  );
  replica.driver.step({ kind: 'metadata', metadata: metadata({ leaderEpoch: leaderEpoch(1) }) });
  await replica.world.settle(500);
  reports = [];
  return replica;
}

beforeEach(() => {
  reports = [];
});

it('a batch that is soon stored is reported once', async () => {
  const { world } = await follower();
  sendBatch(0);
  await world.settle(500);
  expect(reports).toEqual([{ logEnd: 1, storedEnd: 1 }]);
});

it('what is taken and not stored for long is reported as such: the leader may send more', async () => {
  const { world } = await follower();
  world.disk.faults.add(onOperation('sync'), hang);
  sendBatch(0);
  await world.settle(500);
  expect(reports).toEqual([{ logEnd: 1, storedEnd: 0 }]);
});
