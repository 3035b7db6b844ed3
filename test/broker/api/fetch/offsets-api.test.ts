import { describe, expect, it } from 'vitest';
import type { PartitionDriver } from '../../../../broker/replication/partition-driver.ts';
import { fetchService } from '../../../../proto/generated/highwater/v1/fetch.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import {
  brokerEpoch,
  leaderEpoch,
  offset,
  partitionEpoch,
} from '../../../../proto/model/offset.ts';
import { rejection } from '../../../client/support/rejection.ts';
import { hang, onOperation } from '../../../support/runtime/disk-faults.ts';
import { metadata, nodes } from '../../replication/core/builders.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { topic } from '../../storage/log-world.ts';
import { apiFixture, singlePartition } from '../api-fixture.ts';
import { coldLeader } from './fetch-fixture.ts';

/** Returns a function that looks up one timestamp `count` times in a single request. */
async function serveOffsets(driver: PartitionDriver) {
  const rpc = apiFixture({ partitions: singlePartition(driver) });
  const channel = await rpc.start();
  const at = { kind: 'timestamp', value: 1 } as const;
  const query = { topicId: topic, topic: '', partition: partitionNumber(0), at };
  const send = (count: number, timeoutMs: number) =>
    channel.unary(
      fetchService.listOffsets,
      { partitions: Array.from({ length: count }, () => query), level: 'leader' },
      { timeoutMs },
    );
  return { rpc, send };
}

describe('ListOffsets by timestamp', () => {
  it('returns a retriable error, not "no record", while the high watermark of a new leader is behind', async () => {
    const { world, driver } = await startLeader();
    const { rpc, send } = await serveOffsets(driver);
    const lookUp = async () => {
      const reply = send(1, 60_000);
      await rpc.time.advance(10);
      await world.settle();
      return (await rpc.settled(reply)).partitions[0];
    };

    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata({ isr: nodes(1, 3), ...next }) });
    expect(await lookUp()).toMatchObject({ failure: { code: 'OFFSET_NOT_AVAILABLE' } });

    const follower3 = { follower: nodeId(3), brokerEpoch: brokerEpoch(3), stream: 1 };
    const end = { leaderEpoch: next.leaderEpoch, logEndOffset: offset(1) };
    driver.step({
      kind: 'follower-opened',
      ...follower3,
      ...end,
      lastEpoch: leaderEpoch(1),
      partitionEpoch: partitionEpoch(1),
    });
    driver.step({
      kind: 'follower-reported',
      ...follower3,
      ...end,
      storedEnd: offset(1),
      logStartOffset: offset(0),
    });
    expect(await lookUp()).toMatchObject({ position: { offset: 0 }, timestamp: 1 });
  });

  it('limits concurrent disk reads for a request with many partitions', async () => {
    const { driver, world } = await coldLeader();
    const { rpc, send } = await serveOffsets(driver);
    const stuck = world.disk.faults.add(onOperation('read'), hang);
    const reply = send(1_000, 60_000);
    await rpc.time.advance(10);
    await world.settle();
    expect(stuck.hitCount).toBeGreaterThan(1);
    expect(stuck.hitCount).toBeLessThan(20);
    stuck.remove();
    await world.settle(1_000);
    expect((await rpc.settled(reply)).partitions.length).toBe(1_000);
  });

  it('does not let the lookups of a timed-out request delay others', async () => {
    const { driver, world } = await coldLeader();
    const { rpc, send } = await serveOffsets(driver);
    world.disk.faults.add(onOperation('read'), { kind: 'slow', ms: 10 });
    expect(await rpc.settled(rejection(send(10_000, 100)))).toMatchObject({
      code: 'DEADLINE_EXCEEDED',
    });
    const reply = send(1, 1_000);
    await rpc.time.advance(10);
    await world.settle(100);
    expect((await rpc.settled(reply)).partitions[0]).toMatchObject({ timestamp: 1 });
  });
});
