/** Replication between two brokers at a scale where messages no longer fit in one frame. */

import { describe, expect, it } from 'vitest';
import type { LogSubscriber } from '../../../broker/replication/leader/log-subscribers.ts';
import type { Replica } from '../../../broker/replication/replica.ts';
import { ReplicationStreams } from '../../../broker/replication/replication-streams.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import type { WorldNode } from '../../proto/link/link-world.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

const count = 21_000;
const leader = nodeId(1);
const follower = nodeId(2);
const end = offset(123_456_789);
const identity = { stream: 1, leaderEpoch: leaderEpoch(12), brokerEpoch: brokerEpoch(123_456) };

/** Creates `count` fake replicas with the given behaviour. */
function replicas(behavior: Partial<Replica>): Replica[] {
  const log = { logStartOffset: offset(0), logEndOffset: end, epochs: [] };
  const alike = {
    highWatermark: end,
    log,
    reader: {},
    status: {},
    state: { log: { logStartOffset: offset(0) }, role: { kind: 'leader' } },
  };
  return Array.from({ length: count }, (_, partition) => {
    const place = { topicId: topicId(uuid(1)), partition: partitionNumber(partition) };
    return { ...place, ...alike, ...behavior } as unknown as Replica;
  });
}

describe('ReplicationStreams at scale', { tags: 'slow' }, () => {
  it('opens 21,000 partitions on one stream and delivers every response, report and high watermark', async () => {
    const world = createMemoryWorld();
    const nodes = [await world.node(leader), await world.node(follower)] as const;
    const received = { responses: 0, watermarks: 0, reports: 0, losses: 0 };
    const subscribers: LogSubscriber[] = [];
    const led = replicas({
      subscribers: {
        add: (subscriber: LogSubscriber) => subscribers.push(subscriber),
        remove() {},
      } as never,
      step(input) {
        if (input.kind === 'follower-reported') received.reports++;
        if (input.kind !== 'follower-opened') return;
        const response = {
          kind: 'start',
          from: end,
          epochStart: end,
          highWatermark: end,
          logStartOffset: offset(0),
        } as const;
        leading.respondToOpen(this as Replica, {
          kind: 'open-response',
          follower,
          ...identity,
          response,
        });
      },
    });
    const followed = replicas({
      step({ kind }) {
        if (kind === 'stream-closed') received.losses++;
        if (kind !== 'open-responded') return;
        received.responses++;
        const ends = { logEndOffset: end, storedEnd: end, logStartOffset: end };
        following.report(this as Replica, { kind: 'report', leader, ...identity, ...ends });
      },
      appendReplicated: () => ++received.watermarks > 0,
    });
    const streamsOf = ({ endpoint }: WorldNode, hosted: readonly Replica[]) =>
      new ReplicationStreams({
        ...{ endpoint, clock: world.time.clock, logger: silentLogger },
        lookup: (_, partition) => hosted[partition],
        addressOf: () => nodes[0].address,
        reassignments: { bytesPerSecond: 0, isThrottled: () => false },
      });
    const leading = streamsOf(nodes[0], led);
    const following = streamsOf(nodes[1], followed);
    const log = { lastEpoch: leaderEpoch(12), logEndOffset: end };
    for (const replica of followed)
      following.open(replica, {
        kind: 'open-stream',
        leader,
        ...identity,
        ...log,
        partitionEpoch: partitionEpoch(1),
      });
    await world.settle();
    expect(received).toEqual({ responses: count, watermarks: count, reports: count, losses: 0 });
    // Advance all high watermarks in one tick.
    for (const replica of led) Object.assign(replica, { highWatermark: offset(end + 1) });
    for (const subscriber of subscribers) subscriber.notify();
    await world.settle();
    expect(received).toMatchObject({ watermarks: 2 * count, losses: 0 });
    await world.close();
  });
});
