/** A shard over the log of a real replica. */
import { expect, it } from 'vitest';
import { replicaGroupLog } from '../../../broker/group/group-log.ts';
import { GroupShard } from '../../../broker/group/group-shard.ts';
import type { ErrorCode } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { metadata } from '../replication/core/builders.ts';
import { loneReplica } from '../replication/lone-replica.ts';
import { scriptedLeader } from '../replication/scripted-leader.ts';
import { imageWithTopics } from './group-builders.ts';
import { commitOf, key } from './shard-world.ts';

const image = imageWithTopics({ a: 4 });

/** The replica of node 1; the others that are in sync never report. */
async function replica() {
  const endpoint = scriptedLeader(() => {});
  const { world, driver } = await loneReplica(1, endpoint);
  const { clock } = world;
  const failures: ErrorCode[] = [];
  const lead = (leader: number, epoch: number, isr: readonly number[]): void => {
    const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
    const led = { ...at, leader: nodeId(leader), isr: isr.map(nodeId) };
    driver.step({ kind: 'metadata', metadata: metadata(led, { minInsyncReplicas: 1 }) });
  };
  const coordinate = async (epoch: number, isr: readonly number[]): Promise<GroupShard> => {
    lead(1, epoch, isr);
    const shard = new GroupShard({
      log: replicaGroupLog(driver, leaderEpoch(epoch), clock),
      clock,
      image: () => image,
      onEvent: () => undefined,
      onFailed: (code) => failures.push(code),
    });
    await world.run(shard.load());
    return shard;
  };
  return { world, driver, failures, lead, coordinate };
}

it('a replica that is elected while its log is being cut reads the groups of what stays', async () => {
  const { world, driver, lead, coordinate } = await replica();
  const before = await coordinate(1, [1, 2]);
  for (const at of [7, 8]) {
    before.commit('g', commitOf('', 0, at)).catch(() => undefined);
    await world.settle();
  }
  lead(2, 2, [1, 2]);
  const answer = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
  const { streams: stream } = driver.state;
  driver.step({ kind: 'stream-answered', stream, leaderEpoch: leaderEpoch(2), answer });
  const shard = await coordinate(3, [1]);
  expect(await world.run(shard.read('g', (state) => state?.offsets.get(key)?.offset))).toBe(7);
});
