import { FollowerFeed } from '../../../../broker/replication/leader/follower-feed.ts';
import type { LogSubscriber } from '../../../../broker/replication/leader/log-subscribers.ts';
import type { Replica } from '../../../../broker/replication/replica.ts';
import { FollowerFrame } from '../../../../proto/generated/highwater/peer/v1/replication.ts';
import { nodeId, partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import { silentLogger } from '../../../../proto/runtime/logger.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import type { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import { batch } from '../../storage/batches.ts';

export const follower = nodeId(2);
export const batchBytes = 100_000;
export const rate = 1_000_000;
export const readMs = 10;
const theTopic = topicId('00000000-0000-4000-8000-000000000001');

/** A feed over fake partitions with `lengths` batches each, which records when bytes are sent. */
export function createFeed(
  time: VirtualTime,
  isThrottled: (partition: number) => boolean,
  lengths: number[],
  isOnDisk = (_partition: number) => false,
) {
  const { clock } = time;
  const sent: { readonly atMs: number; readonly bytes: number }[] = [];
  /** With a finite `bytesPerMs`, each frame is transmitted after the ones before it. */
  const link = { hasCredit: true, bytesPerMs: Infinity, busyUntilMs: 0 };
  const disk = { reads: 0 };
  const ends = [...lengths];
  const subscribers: LogSubscriber[] = [];
  const replicas = lengths.map((_, partition) => {
    const log = {
      logStartOffset: offset(0),
      get logEndOffset() {
        return offset(ends[partition] ?? 0);
      },
      isInMemory: () => !isOnDisk(partition),
      read: ({ from }: { from: number }) => {
        const bytes = batch({ baseOffset: from, payload: batchBytes });
        const endOffset = offset(from + 1);
        const read = { buffers: [bytes], bytes: bytes.length, endOffset, release() {} };
        if (!isOnDisk(partition)) return read;
        disk.reads++;
        return new Promise((resolve) => clock.after(readMs, () => resolve(read)));
      },
    };
    return {
      topicId: theTopic,
      partition: partitionNumber(partition),
      highWatermark: offset(0),
      log,
      state: { role: { kind: 'leader' } },
      step: () => undefined,
      reader: {},
      status: {},
      subscribers: { add: (subscriber: LogSubscriber) => (subscribers[partition] = subscriber) },
    } as unknown as Replica;
  });
  const feed = new FollowerFeed({
    follower,
    stream: {
      send(_, payload = [], onSent = () => undefined) {
        const bytes = payload.reduce((sum, part) => sum + part.length, 0);
        if (bytes > 0) sent.push({ atMs: clock.now(), bytes });
        link.busyUntilMs = Math.max(link.busyUntilMs, clock.now()) + bytes / link.bytesPerMs;
        clock.after(link.busyUntilMs - clock.now(), onSent);
        return link.hasCredit;
      },
      consumed() {},
      close() {},
    },
    lookup: (_, partition) => replicas[partition],
    throttle: new TokenBucket(clock, rate),
    isThrottled: ({ partition }) => isThrottled(partition),
    clock,
    logger: silentLogger,
    onClosed() {},
  });
  for (const [partition, replica] of replicas.entries()) {
    const epoch = { leaderEpoch: leaderEpoch(1), brokerEpoch: brokerEpoch(1) };
    const end = { lastEpoch: undefined, logEnd: offset(0), stream: 1 };
    const place = { slot: partition + 1, topicId: theTopic, partition: partitionNumber(partition) };
    const open = [{ ...place, ...epoch, ...end, partitionEpoch: partitionEpoch(1) }];
    const header = Buffer.concat(FollowerFrame.encode({ open, reports: [], close: [] }));
    feed.handlers.onFrame(header, Buffer.alloc(0));
    const start = {
      kind: 'start',
      from: offset(0),
      epochStart: offset(0),
      highWatermark: offset(0),
      logStartOffset: offset(0),
    };
    feed.respondToOpen(replica, {
      kind: 'open-response',
      follower,
      stream: 1,
      ...epoch,
      response: start as never,
    });
  }
  const bytesUntil = (ms: number): number =>
    sent.reduce((sum, { atMs, bytes }) => (atMs <= ms ? sum + bytes : sum), 0);
  const append = (partition: number, count: number): void => {
    ends[partition] = (ends[partition] ?? 0) + count;
    subscribers[partition]?.notify();
  };
  return { bytesUntil, append, feed, link, disk };
}
