/** A real leader replica whose followers are played by the test. */

import type { PartitionSettings } from '../../../../broker/replication/core/metadata.ts';
import type { PartitionDriver } from '../../../../broker/replication/partition-driver.ts';
import type { LogLimits } from '../../../../broker/storage/log-config.ts';
import {
  FollowerFrame,
  LeaderFrame,
} from '../../../../proto/generated/highwater/peer/v1/replication.ts';
import { nodeId } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import { checkProducedBatch } from '../../../../proto/records/produce-check.ts';
import type { LinkEndpoint, LinkStream } from '../../../../proto/runtime/link.ts';
import { noPeers } from '../../../support/no-peers.ts';
import { batch } from '../../storage/batches.ts';
import { metadata, nodes } from '../core/builders.ts';
import { startReplica } from './replica-fixture.ts';
import { scriptedLeader } from './scripted-leader.ts';

/** Node 1 leads with one record. Node 3 is in sync; node 2 follows but may not join the ISR. */
export async function startLeader(
  settings: Partial<PartitionSettings> = {},
  endpoint: LinkEndpoint = noPeers,
  limits: Partial<LogLimits> = {},
) {
  const { world, driver, proposals } = await startReplica(1, endpoint, limits);
  const details = metadata({ isr: nodes(1, 3) }, settings);
  const replicas = details.replicas.map((item) => ({ ...item, isEligible: item.nodeId !== 2 }));
  driver.step({ kind: 'metadata', metadata: { ...details, replicas } });
  openFollowers(driver);
  /** Produces one batch, as a view into a request buffer that is `padding` bytes larger. */
  const produce = async (count = 1, payload = 10, padding = 0, timestamp = 1): Promise<void> => {
    const encoded = batch({ baseOffset: 0, count, payload, timestamp });
    const message = Buffer.alloc(encoded.length + padding);
    const bytes = message.subarray(0, encoded.copy(message));

    const header = checkProducedBatch(bytes, 2 ** 22);
    if (header.kind === 'error') throw new Error(header.reason);
    const options = { acks: 'leader', deadlineMs: 60_000, expectedOffset: undefined } as const;
    driver.produce(
      { ...options, batch: bytes, header, verdict: driver.log.producers.check(header) },
      () => {},
    );
    await world.settle();
  };
  /** Reports that node 3 has stored everything, which advances the high watermark. */
  const commit = async (): Promise<void> => {
    report(driver, 3, driver.log.logEndOffset);
    await world.settle();
  };
  await produce();
  return { world, driver, proposals, produce, commit };
}

/** Nodes 2 and 3 open their first streams, with empty logs. */
export function openFollowers(driver: PartitionDriver): void {
  for (const id of [2, 3])
    driver.step({
      ...{ kind: 'follower-opened', follower: nodeId(id), brokerEpoch: brokerEpoch(id), stream: 1 },
      ...{ leaderEpoch: leaderEpoch(1), lastEpoch: undefined, logEndOffset: offset(0) },
      partitionEpoch: partitionEpoch(1),
    });
}

/** Delivers a follower's report that it has stored everything below `end`. */
export function report(
  driver: PartitionDriver,
  follower: number,
  end: number,
  logStartOffset: number = driver.state.log.logStartOffset,
): void {
  driver.step({
    kind: 'follower-reported',
    ...{ follower: nodeId(follower), brokerEpoch: brokerEpoch(follower) },
    ...{
      stream: 1,
      leaderEpoch: leaderEpoch(1),
      logEndOffset: offset(end),
      storedEnd: offset(end),
    },
    logStartOffset: offset(logStartOffset),
  });
}

type Accept = Parameters<LinkEndpoint['accept']>[1];

interface OpenOptions {
  readonly incarnation: number;
  readonly stream: number;
  readonly logEndOffset: number;
  /** The leader epoch that the follower expects. Defaults to 1. */
  readonly epoch?: number;
}

/** Like `startLeader`, plus `dial` to connect as a follower and exchange raw frames. */
export async function startLeaderWithLinks(limits: Partial<LogLimits> = {}) {
  let accept: Accept = () => ({ onFrame() {}, onClose() {} });
  // If this replica becomes a follower, its leader never responds.
  const silent = scriptedLeader(() => {});
  const endpoint = {
    ...silent,
    accept: (_kind: unknown, handler: Accept) => void (accept = handler),
  };
  const leader = await startLeader({}, endpoint, limits);
  const { topicId, partition } = leader.driver;
  const dial = (follower: number) => {
    /** The frames that the leader has sent. */
    const frames: LeaderFrame[] = [];
    /** While stalled: frames that the link has accepted but not transmitted. */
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
    const sendFrame = (frame: Partial<FollowerFrame>): void => {
      const header = FollowerFrame.encode({ open: [], reports: [], close: [], ...frame });
      handlers.onFrame(Buffer.concat(header), Buffer.alloc(0));
    };
    /** Opens slot 1 for a log that has records of epoch 1 up to `logEndOffset`. */
    const open = ({ incarnation, stream, logEndOffset, epoch = 1 }: OpenOptions): void => {
      const lastEpoch = logEndOffset === 0 ? undefined : leaderEpoch(1);
      const end = { stream, lastEpoch, logEnd: offset(logEndOffset) };
      const epochs = { leaderEpoch: leaderEpoch(epoch), brokerEpoch: brokerEpoch(incarnation) };
      sendFrame({
        open: [
          { slot: 1, topicId, partition, ...epochs, ...end, partitionEpoch: partitionEpoch(1) },
        ],
      });
    };
    const stall = () => {
      const waiting: NonNullable<typeof stalled> = [];
      stalled = waiting;
      const resume = (): void => {
        stalled = undefined;
        for (const { sent } of waiting) sent?.();
      };
      return { payloads: () => waiting.flatMap(({ payload }) => payload), resume };
    };
    const responses = () => frames.flatMap(({ opened }) => opened.map((item) => item.result?.kind));
    return {
      frames,
      responses,
      sendFrame,
      open,
      stall,
      handlers,
      disconnect: () => handlers.onClose('silent'),
    };
  };
  return { ...leader, dial };
}
