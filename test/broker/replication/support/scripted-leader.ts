/** A fake leader endpoint. The test scripts its response to each open request and sees reports. */
import {
  FollowerFrame,
  LeaderFrame,
} from '../../../../proto/generated/highwater/peer/v1/replication.ts';
import type { LinkEndpoint, LinkStreamHandlers } from '../../../../proto/runtime/link.ts';
import { noPeers } from '../../../support/no-peers.ts';

export type OpenRequest = FollowerFrame['open'][number];
export type SendFrame = (frame: Partial<LeaderFrame>, payload?: Buffer) => void;

type Reported = FollowerFrame['reports'][number];

/** `seen` counts the credit that the follower has returned and the times it closed the stream. */
export interface ScriptedLeader extends LinkEndpoint {
  readonly seen: { creditBytes: number; closes: number };
  sendHeader(header: Buffer, payload?: Buffer): void;
}

export function scriptedLeader(
  onOpen: (open: OpenRequest, send: SendFrame) => void,
  onReport: (report: Reported) => void = () => {},
): ScriptedLeader {
  let handlers: LinkStreamHandlers | undefined;
  const seen = { creditBytes: 0, closes: 0 };
  const sendHeader = (header: Buffer, payload: Buffer = Buffer.alloc(0)): void =>
    handlers?.onFrame(header, payload);
  const send: SendFrame = (frame, payload) => {
    const header = LeaderFrame.encode({ opened: [], batches: [], watermarks: [], ...frame });
    sendHeader(Buffer.concat(header), payload);
  };
  return {
    ...noPeers,
    seen,
    sendHeader,
    open(_, __, followerHandlers) {
      handlers = followerHandlers;
      return {
        send(header) {
          const frame = FollowerFrame.decode(Buffer.from(header));
          for (const open of frame.open) onOpen(open, send);
          for (const report of frame.reports) onReport(report);
          return true;
        },
        consumed: (bytes) => void (seen.creditBytes += bytes),
        close: () => void seen.closes++,
      };
    },
  };
}
