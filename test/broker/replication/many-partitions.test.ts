/** What two nodes tell each other of very many partitions at once does not fit into one frame. */
import { expect, it } from 'vitest';
import type { Replica } from '../../../broker/replication/replica.ts';
import { ReplicationStreams } from '../../../broker/replication/replication-streams.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import type { WorldNode } from '../../proto/link/link-world.ts';
import { createMemoryWorld } from '../../proto/link/memory-world.ts';
import { uuid } from '../../proto/metadata/metadata-builders.ts';

const count = 21_000;
const leader = nodeId(1);
const follower = nodeId(2);
const end = offset(123_456_789);
const identity = { stream: 1, leaderEpoch: leaderEpoch(12), brokerEpoch: brokerEpoch(123_456) };

/** So many replicas with full logs, which do nothing by themselves. */
function replicas(behaviour: Partial<Replica>): Replica[] {
  const log = { startOffset: offset(0), endOffset: end, history: [] };
  const alike = {
    watermark: end,
    log,
    state: { log: { start: offset(0) }, role: { kind: 'leader' } },
  };
  return Array.from({ length: count }, (_, partition) => {
    const place = { topicId: topicId(uuid(1)), partition: partitionNumber(partition) };
    return { ...place, ...alike, feedSlots: [], ...behaviour } as unknown as Replica;
  });
}

it('a node that follows 21,000 partitions at one leader opens them all, and hears of each', async () => {
  const world = createMemoryWorld();
  const nodes = [await world.node(leader), await world.node(follower)] as const;
  const heard = { answers: 0, watermarks: 0, reports: 0, losses: 0 };
  const led = replicas({
    step(input) {
      if (input.kind === 'follower-reported') heard.reports++;
      if (input.kind !== 'follower-opened') return;
      const answer = { kind: 'start', from: end, epochStart: end, watermark: end } as const;
      leading.answerOpen(this as Replica, { kind: 'answer-open', follower, ...identity, answer });
    },
  });
  const followed = replicas({
    step({ kind }) {
      if (kind === 'stream-closed') heard.losses++;
      if (kind !== 'stream-answered') return;
      heard.answers++;
      const ends = { logEnd: end, storedEnd: end, logStart: end };
      following.report(this as Replica, { kind: 'report', leader, ...identity, ...ends });
    },
    takeReplicated: () => ++heard.watermarks > 0,
  });
  const streamsOf = ({ endpoint }: WorldNode, hosted: readonly Replica[]) =>
    new ReplicationStreams({
      ...{ endpoint, clock: world.time.clock, logger: silentLogger },
      lookup: (_, partition) => hosted[partition],
      addressOf: () => nodes[0].address,
      reassignments: { bytesPerSecond: 0, isAdded: () => false },
    });
  const leading = streamsOf(nodes[0], led);
  const following = streamsOf(nodes[1], followed);
  const log = { lastEpoch: leaderEpoch(12), logEnd: end };
  for (const replica of followed)
    following.open(replica, { kind: 'open-stream', leader, ...identity, ...log });
  await world.settle();
  expect(heard).toEqual({ answers: count, watermarks: count, reports: count, losses: 0 });
  // All of them move at once.
  for (const replica of led) {
    Object.assign(replica, { watermark: offset(end + 1) });
    for (const slot of replica.feedSlots) slot.touched();
  }
  await world.settle();
  expect(heard).toMatchObject({ watermarks: 2 * count, losses: 0 });
  await world.close();
});
