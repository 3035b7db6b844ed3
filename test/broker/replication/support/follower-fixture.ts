/** A real follower with a started stream to a scripted leader, which accepts any log. */
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { batch } from '../../storage/batches.ts';
import { metadata } from '../core/builders.ts';
import { startReplica } from './replica-fixture.ts';
import { type OpenRequest, type SendFrame, scriptedLeader } from './scripted-leader.ts';

export async function startFollower() {
  const reports: { readonly logEnd: number; readonly storedEnd: number | undefined }[] = [];
  const openRequests: OpenRequest[] = [];
  let send: SendFrame = () => undefined;
  const entry = (stream = openRequests.length) => {
    const slot = openRequests.at(-1)?.slot ?? 0;
    return { slot, stream, leaderEpoch: leaderEpoch(1), highWatermark: offset(0) };
  };
  const leader = scriptedLeader(
    (opening, toFollower) => {
      openRequests.push(opening);
      send = toFollower;
      const value = {
        from: opening.logEnd,
        epochStart: offset(0),
        highWatermark: offset(0),
        logStart: offset(0),
      };
      send({ opened: [{ ...entry(), result: { kind: 'start', value } }] });
    },
    ({ logEnd, storedEnd }) => void reports.push({ logEnd, storedEnd }),
  );
  const replica = await startReplica(2, leader, { reserveBytes: 0 });
  replica.driver.step({ kind: 'metadata', metadata: metadata() });
  await replica.world.settle(500);
  reports.length = 0;
  /** `announced` is the payload size that the frame header claims. */
  const sendBytes = (baseOffset: number, bytes: Buffer, announced = bytes.length): number => {
    send({ batches: [{ ...entry(), baseOffset: offset(baseOffset), bytes: announced }] }, bytes);
    return bytes.length;
  };
  const sendBatch = (baseOffset: number, payload = 1_200): number =>
    sendBytes(baseOffset, batch({ baseOffset, payload, epoch: 1 }));
  const sendStart = (start: number, highWatermark: number): void =>
    send({
      watermarks: [{ ...entry(), highWatermark: offset(highWatermark), logStart: offset(start) }],
    });
  return { ...replica, leader, reports, openRequests, sendBytes, sendBatch, sendStart };
}
