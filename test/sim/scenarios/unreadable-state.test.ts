import { describe, expect, it } from 'vitest';
import { createNodeView } from '../../../broker/metrics/node-view.ts';
import { readLocalTelemetry } from '../../../broker/metrics/telemetry.ts';
import { PartitionBucket } from '../../../broker/tiering/partition-bucket.ts';
import { GroupRecordKey } from '../../../proto/generated/highwater/group/v1/records.ts';
import { CommitOffsetsRequest, groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { describeConfigsApi } from '../../../proto/kafka/messages/admin.ts';
import { consumerGroupHeartbeatApi, offsetFetchApi } from '../../../proto/kafka/messages/groups.ts';
import { produceApi } from '../../../proto/kafka/messages/records.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic, locksTopic, transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { topicId as asTopicId, partitionNumber } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { clusterHealthCommand } from '../../../tools/cli/commands/cluster-health.ts';
import { clusterRepairCoordinatorCommand } from '../../../tools/cli/commands/cluster-repair-coordinator.ts';
import { produceRequest, timedBatch } from '../../broker/listeners/kafka/records-fixture.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { createScraper } from './setup.ts';
import { startTransactionCluster } from './transaction-cluster.ts';
import { expectJobSurvivesRepair, moveLeader, spoilRecord } from './unreadable-state.ts';

/** A cluster in which group `g` has a Kafka member, whose commits go over gRPC. */
async function startWithMember() {
  const scenario = await startTransactionCluster();
  const { client, cluster, run, time, leaderOf } = scenario;
  const { calls } = client.context;
  const { host, port } = await run(calls.call(groupService.findCoordinator, { group: 'g' }));
  await time.advance(500);
  const kafka = () => run(cluster.connectKafka(leaderOf(groupsTopic, 'g').id));
  const join = async () => {
    const request = {
      groupId: 'g',
      memberId: 'm',
      rebalanceTimeoutMs: 60_000,
      subscribedTopicNames: ['in'],
    };
    return run((await kafka()).send(consumerGroupHeartbeatApi, 1, request));
  };
  const { memberEpoch: generation } = await join();
  const { topicId } = topicNamed(cluster.image, 'in') ?? expect.unreachable();
  const commit = async (partition: number, at: number, epoch = 0) => {
    const position = { offset: offset(at), leaderEpoch: leaderEpoch(epoch) };
    const offsets = [
      { topicId, topic: '', partition: partitionNumber(partition), position, metadata: '' },
    ];
    const request = {
      ...CommitOffsetsRequest.decode(Buffer.alloc(0)),
      group: 'g',
      memberId: 'm',
      generation,
      offsets,
    };
    const { results } = await run(
      calls.call(groupService.commitOffsets, request, {}, () => `${host}:${port}`),
    );
    return results[0]?.failure;
  };
  const committed = async () => {
    const { groups } = await run(
      (await kafka()).send(offsetFetchApi, 8, { groups: [{ groupId: 'g' }] }),
    );
    return groups[0]?.topics[0]?.partitions;
  };
  return { ...scenario, kafka, join, commit, committed };
}

describe('values at the limits of a stored format', { tags: 'slow' }, () => {
  it('are refused in a commit unless both protocols can return them after a failover', async () => {
    const { commit, committed, leaderOf, time } = await startWithMember();
    const [committedOffset, committedLeaderEpoch] = [
      Number.MAX_SAFE_INTEGER,
      limits.maxLeaderEpoch,
    ];
    expect(await commit(0, committedOffset, committedLeaderEpoch)).toBeUndefined();
    for (const partition of [3, 1e9, 2 ** 32 - 1])
      expect(await commit(partition, 1)).toMatchObject({ code: 'UNKNOWN_PARTITION' });
    expect((await commit(0, 1, 2 ** 31))?.message).toMatch('at most 2147483647');
    leaderOf(groupsTopic, 'g').kill();
    await time.advance(2_500);
    expect(await committed()).toMatchObject([{ committedOffset, committedLeaderEpoch }]);
  });

  it("are refused in a setting unless they fit in one of Kafka's strings", async () => {
    const { client, cluster, run } = await startTransactionCluster();
    const name = 'leader.replication.throttled.replicas';
    const list = (length: number) => Array.from({ length }, (_, at) => `${10_000 + at}:1`).join();
    await run(
      client.admin.createTopic({ name: 't', partitions: 20, config: { [name]: list(4_096) } }),
    );
    await expect(run(client.admin.alterTopic('t', { [name]: list(4_097) }))).rejects.toThrow(
      'at most 32767 bytes',
    );
    const resources = [{ resourceType: 2, resourceName: 't', configurationKeys: [name] }];
    const { results } = await run(
      (await run(cluster.connectKafka(2))).send(describeConfigsApi, 4, { resources }),
    );
    expect(results[0]?.configs[0]?.value).toHaveLength(limits.maxKafkaStringBytes);
  });

  it('leave a manifest readable and fit for a takeover, whatever producer ID a record has', async () => {
    const { client, cluster, run, time } = await startTransactionCluster({
      tiering: { checkMs: 100 },
    });
    const config = { 'remote.storage.enable': true, 'remote.upload.interval.ms': 100 };
    const { topicId } = await run(
      client.admin.createTopic({ name: 'orders', assignment: [[2]], config }),
    );
    await run(client.producer().send({ topic: 'orders', value: 'honest' }));
    const batch = timedBatch([time.clock.wall()], {
      producerId: Number.MAX_SAFE_INTEGER,
      producerEpoch: 0,
      baseSequence: 0,
    });
    await run((await run(cluster.connectKafka(2))).send(produceApi, 9, produceRequest(batch)));
    await time.advance(1_500);
    const bucket = new PartitionBucket(cluster.bucket.mount(time.clockFor('reader')), {
      topicId: asTopicId(topicId),
      partition: partitionNumber(0),
    });
    expect((await run(bucket.readManifest()))?.manifest).toMatchObject({
      endOffset: 2,
      nextProducerId: 1_000,
    });
  });
});

describe('a coordinator with an unreadable record', { tags: 'slow' }, () => {
  it('shows in health, metrics and the console until an operator repairs it', async () => {
    const scenario = await startWithMember();
    const { cluster, world, run, leaderOf, commit, committed } = scenario;
    let commands = 0;
    const operator = {
      run,
      addresses: [...cluster.addresses],
      clientRuntime: () => cluster.clientRuntime(`operator-${commands++}`),
    };
    const health = () => runSimulated(operator, clusterHealthCommand, '');
    const repair = (line: string) => runSimulated(operator, clusterRepairCoordinatorCommand, line);
    await commit(0, 7);
    const { partition } = await spoilRecord(
      scenario,
      groupsTopic,
      (key) => GroupRecordKey.decode(key).kind === 'head',
    );
    const name = `${groupsTopic}/${partition}`;
    const advice: unknown = expect.stringContaining(
      `"highwater cluster repair-coordinator ${name}"`,
    );
    const node = leaderOf(groupsTopic, partition);
    const metric = () => createScraper(world)(node, `coordinators_failed{topic="${groupsTopic}"}`);
    const view = createNodeView({ ...node.running, nodeId: node.id, clock: world.time.clock });

    expect(await repair(name)).toMatchObject({
      code: 4,
      out: expect.stringContaining('group "g"') as string,
    });
    expect(await health()).toMatchObject({ code: 5, out: advice });
    expect(await metric()).toBe(1);
    expect(readLocalTelemetry(view, '').coordinatorProblems).toEqual([advice]);
    expect(await committed()).toBeUndefined();
    expect((await repair('in/0')).err).toContain('has no coordinator');
    expect((await repair(`${groupsTopic}/99`)).err).toContain('does not exist');

    expect(await repair(`${name} --accept-loss`)).toMatchObject({ code: 0 });
    expect(await committed()).toMatchObject([{ committedOffset: 7 }]);
    expect(await metric()).toBe(0);
    // The only group is charged once, not also by the coordinator that failed to load.
    const { state } = await run(scenario.client.admin.quotas.usage(node.id));
    const charge = state.find(({ kind }) => kind === 'groups') ?? expect.unreachable();
    expect(charge.bytes).toBe(charge.poolBytes);
    await moveLeader(scenario, groupsTopic, partition);
    expect(await health()).toMatchObject({ code: 0 });
    expect((await repair(`${name} --accept-loss`)).err).toContain('needs no repair');
    expect((await scenario.join()).assignment?.topicPartitions[0]?.partitions).toHaveLength(3);
  });

  it.each(['block', 'head'] as const)("loses no job when a queue's %s is discarded", (kind) =>
    expectJobSurvivesRepair(kind),
  );

  it.each(['claim', 'counter'])(
    "grants higher tokens after a lock's %s is discarded",
    async (kind) => {
      const scenario = await startTransactionCluster();
      const { client, run } = scenario;
      const first = await run(client.lock('l'));
      await run(first.release());
      const target = await spoilRecord(scenario, locksTopic, (key) => key.includes(kind));
      expect(await run(client.admin.repairCoordinator(target, { acceptLoss: true }))).toMatchObject(
        { count: 1 },
      );
      expect((await run(client.lock('l'))).token).toBeGreaterThan(first.token);
    },
  );

  it('aborts the open transaction of a discarded transactional ID', async () => {
    const scenario = await startTransactionCluster();
    const { client, run, time, output } = scenario;
    const transact = (value: string, end?: Promise<void>) =>
      client.producer({ transactionalId: 'teller' }).transaction(async (tx) => {
        await tx.send({ topic: 'out', partition: 0, value });
        await end;
      });
    void transact('lost', new Promise(() => undefined)).catch(() => undefined);
    await time.advance(1_500);
    const target = await spoilRecord(scenario, transactionsTopic, (key) => key.includes('teller'));
    const { records } = await run(client.admin.repairCoordinator(target, { acceptLoss: true }));
    expect(records).toMatchObject([{ subject: 'transactional ID "teller"' }]);
    await run(transact('kept'));
    await time.advance(15_000);
    expect(await output()).toEqual(['kept']);
  });
});
