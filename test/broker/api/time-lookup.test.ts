/** Where reading from a time begins. */
import { expect, it } from 'vitest';
import { registerFetch } from '../../../broker/api/fetch-service.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import { TrafficStats } from '../../../broker/observability/metrics/traffic.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { brokerEpoch, leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { rejection } from '../../client/support/rejection.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { metadata, nodes } from '../replication/core/builders.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { topic } from '../storage/log-world.ts';
import { coldLeader } from './fetch-node.ts';

/** Asks a broker with this replica where a time lies, in so many partitions. */
async function asking(driver: PartitionDriver) {
  const bed = new MemoryRpcFixture();
  const hosted = { topicId: topic, name: 'orders', batchBytesMax: 2 ** 20 };
  const partitions: HostedPartitions = {
    find: () => ({ kind: 'hosted', topic: hosted, replica: driver }),
    leaderFacts: () => ({}),
  };
  const services = {
    authorizer: allowAllAuthorizer,
    clock: bed.serverClock,
    traffic: new TrafficStats(),
  };
  registerFetch(bed.server, { ...services, partitions, proof: undefined as never });
  const channel = await bed.start();
  const at = { kind: 'timestamp', value: 1 } as const;
  const query = { topicId: topic, topic: '', partition: partitionNumber(0), at };
  const ask = (count: number, deadlineMs: number) =>
    channel.unary(
      fetchService.listOffsets,
      { partitions: Array.from({ length: count }, () => query), level: 'leader' },
      { deadlineMs },
    );
  return { bed, ask };
}

it('a new leader does not deny a record that it cannot tell of yet', async () => {
  const { world, driver } = await startLeader();
  const { bed, ask } = await asking(driver);
  const answered = async () => {
    const answer = ask(1, 60_000);
    await bed.time.advance(10);
    await world.settle();
    return (await bed.settled(answer)).partitions[0];
  };

  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata({ isr: nodes(1, 3), ...next }) });
  expect(await answered()).toMatchObject({ failure: { code: 'OFFSET_NOT_AVAILABLE' } });

  const of3 = { follower: nodeId(3), brokerEpoch: brokerEpoch(3), stream: 1 };
  const end = { leaderEpoch: next.leaderEpoch, logEnd: offset(1) };
  driver.step({ kind: 'follower-opened', ...of3, ...end, lastEpoch: leaderEpoch(1) });
  driver.step({ kind: 'follower-reported', ...of3, ...end, storedEnd: offset(1) });
  expect(await answered()).toMatchObject({ position: { offset: 0 }, timestamp: 1 });
});

it('very many partitions are looked up a few at a time', async () => {
  const { driver, world } = await coldLeader();
  const { bed, ask } = await asking(driver);
  const stuck = world.disk.faults.add(onOperation('read'), hang);
  const answer = ask(1_000, 60_000);
  await bed.time.advance(10);
  await world.settle();
  expect(stuck.hitCount).toBeGreaterThan(1);
  expect(stuck.hitCount).toBeLessThan(20);
  stuck.remove();
  await world.settle(1_000);
  expect((await bed.settled(answer)).partitions.length).toBe(1_000);
});

it('lookups whose caller has gone hold up nobody else', async () => {
  const { driver, world } = await coldLeader();
  const { bed, ask } = await asking(driver);
  world.disk.faults.add(onOperation('read'), { kind: 'slow', ms: 10 });
  expect(await bed.settled(rejection(ask(10_000, 100)))).toMatchObject({
    code: 'DEADLINE_EXCEEDED',
  });
  const answer = ask(1, 1_000);
  await bed.time.advance(10);
  await world.settle(100);
  expect((await bed.settled(answer)).partitions[0]).toMatchObject({ timestamp: 1 });
});
