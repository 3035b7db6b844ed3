/** A follower whose stream has begun, and that has told so. Its leader agrees with whatever log it opens with. */
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { batch } from '../storage/batches.ts';
import { metadata } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { type Opening, type SendFrame, scriptedLeader } from './scripted-leader.ts';

export async function startedFollower() {
  const reports: { readonly logEnd: number; readonly storedEnd: number | undefined }[] = [];
  const openings: Opening[] = [];
  let send: SendFrame = () => undefined;
  const place = (stream = openings.length) => {
    const slot = openings.at(-1)?.slot ?? 0;
    return { slot, stream, leaderEpoch: leaderEpoch(1), highWatermark: offset(0) };
  };
  const leader = scriptedLeader(
    (opening, toFollower) => {
      openings.push(opening);
      send = toFollower;
      const value = { from: opening.logEnd, epochStart: offset(0), highWatermark: offset(0) };
      send({ opened: [{ ...place(), answer: { kind: 'start', value } }] });
    },
    ({ logEnd, storedEnd }) => void reports.push({ logEnd, storedEnd }),
  );
  const replica = await loneReplica(2, leader, { reserveBytes: 0 });
  replica.driver.step({ kind: 'metadata', metadata: metadata() });
  await replica.world.settle(500);
  reports.length = 0;
  /** `told`: how many bytes the frame says that it has. */
  const sendBytes = (baseOffset: number, bytes: Buffer, told = bytes.length): number => {
    send({ batches: [{ ...place(), baseOffset: offset(baseOffset), bytes: told }] }, bytes);
    return bytes.length;
  };
  const sendBatch = (baseOffset: number, payload = 1_200): number =>
    sendBytes(baseOffset, batch({ baseOffset, payload, epoch: 1 }));
  const sendStart = (start: number, watermark: number): void =>
    send({
      watermarks: [{ ...place(), highWatermark: offset(watermark), logStart: offset(start) }],
    });
  return { ...replica, leader, reports, openings, sendBytes, sendBatch, sendStart };
}
