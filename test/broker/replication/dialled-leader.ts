/** The leader of `leaderOfOne` at the end of links that its followers dial: the test speaks for them. */
import type { LogLimits } from '../../../broker/storage/log-config.ts';
import {
  FollowerFrame,
  LeaderFrame,
} from '../../../proto/generated/highwater/peer/v1/replication.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../proto/model/offset.ts';
import type { LinkEndpoint, LinkStream } from '../../../proto/runtime/link.ts';
import { leaderOfOne } from './one-leader.ts';
import { scriptedLeader } from './scripted-leader.ts';

type Accept = Parameters<LinkEndpoint['accept']>[1];

interface Opening {
  readonly incarnation: number;
  readonly stream: number;
  readonly logEnd: number;
  /** Of the leader that it follows; 1 unless said. */
  readonly epoch?: number;
}

export async function dialledLeader(limits: Partial<LogLimits> = {}) {
  let accept: Accept = () => ({ onFrame() {}, onClose() {} });
  // Whoever takes its place answers nothing.
  const silent = scriptedLeader(() => {});
  const endpoint = { ...silent, accept: (_kind: unknown, taken: Accept) => void (accept = taken) };
  const leader = await leaderOfOne({}, endpoint, limits);
  const { topicId, partition } = leader.driver;
  const dial = (follower: number) => {
    /** What the leader has sent. */
    const frames: LeaderFrame[] = [];
    /** What waits in a link that has credit, and whose wire takes nothing. */
    let stalled: { payload: readonly Uint8Array[]; sent: (() => void) | undefined }[] | undefined;
    const link: LinkStream = {
      send(header, payload = [], sent) {
        frames.push(LeaderFrame.decode(Buffer.from(header)));
        if (stalled === undefined) sent?.();
        else stalled.push({ payload, sent });
        return true;
      },
      consumed() {},
      close() {},
    };
    const handlers = accept(link, { nodeId: nodeId(follower) } as Parameters<Accept>[1]);
    const say = (frame: Partial<FollowerFrame>): void => {
      const header = FollowerFrame.encode({ open: [], reports: [], close: [], ...frame });
      handlers.onFrame(Buffer.concat(header), Buffer.alloc(0));
    };
    /** Opens slot 1, with records of epoch 1 up to the end that is told. */
    const open = ({ incarnation, stream, logEnd, epoch = 1 }: Opening): void => {
      const lastEpoch = logEnd === 0 ? undefined : leaderEpoch(1);
      const end = { stream, lastEpoch, logEnd: offset(logEnd) };
      const epochs = { leaderEpoch: leaderEpoch(epoch), brokerEpoch: brokerEpoch(incarnation) };
      say({ open: [{ slot: 1, topicId, partition, ...epochs, ...end }] });
    };
    const stall = () => {
      const waiting: NonNullable<typeof stalled> = [];
      stalled = waiting;
      const goOn = (): void => {
        stalled = undefined;
        for (const { sent } of waiting) sent?.();
      };
      return { payloads: () => waiting.flatMap(({ payload }) => payload), goOn };
    };
    const answers = () => frames.flatMap(({ opened }) => opened.map((one) => one.answer?.kind));
    return { frames, answers, say, open, stall, handlers, lose: () => handlers.onClose('silent') };
  };
  return { ...leader, dial };
}
