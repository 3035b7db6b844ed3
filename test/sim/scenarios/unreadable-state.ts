/** Scenarios in which a coordinator's record cannot be read. They run as tests, and against mutants. */
import { deepStrictEqual, ok } from 'node:assert';
import { PartitionCoordinatorLog } from '../../../broker/coordinator/runtime/coordinator-log.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { queuesTopic } from '../../../proto/metadata/topic-name.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import {
  commitRequest,
  loadCoordinator,
} from '../../broker/coordinator/group/coordinator-fixture.ts';
import { startTransactionCluster, type TransactionCluster } from './transaction-cluster.ts';

/**
 * Appends a malformed value for the first selected key of an internal topic, as a faulty version might.
 * Then moves the partition to a leader that has to load it.
 */
export async function spoilRecord(
  scenario: TransactionCluster,
  topic: string,
  selects: (key: Buffer) => boolean,
) {
  const { cluster, run, time } = scenario;
  const image = topicNamed(cluster.image, topic);
  for (const { partition, leader = 0, leaderEpoch } of image?.partitions.values() ?? []) {
    const replica = cluster.replica(leader, image?.topicId ?? '', partition);
    ok(replica);
    const log = new PartitionCoordinatorLog(replica, leaderEpoch, time.clock);
    const builder = new BatchBuilder({ maxBytes: 1_000 });
    await run(
      log.load((record) => {
        const key = record.key();
        if (builder.recordCount === 0 && key !== null && selects(key))
          builder.append(time.clock.wall(), key, Buffer.of(0xff));
      }),
    );
    if (builder.recordCount === 0) continue;
    await run(new Promise((resolve) => log.append(builder.seal(), resolve)));
    await moveLeader(scenario, topic, partition);
    return { topic, partition };
  }
  throw new Error(`${topic} has no such record`);
}

export async function moveLeader(
  { client, run, time, leaderOf }: TransactionCluster,
  topic: string,
  partition: number,
): Promise<void> {
  const leader = leaderOf(topic, partition).id === 2 ? 3 : 2;
  await run(client.admin.electLeader({ topic, partition }, { leader }));
  await time.advance(500);
}

/** A commit that its decoder would refuse must not reach the log. */
export async function expectUnreadableRefused(): Promise<void> {
  const { coordinator, time, log } = await loadCoordinator();
  const commit = commitRequest('', -1, 7);
  const offsets = commit.offsets.map((entry) => ({ ...entry, committedAtMs: 2 ** 53 }));
  void coordinator.commit('g', { ...commit, offsets }).catch(() => undefined);
  await time.advance(10);
  deepStrictEqual(
    log.batches.length,
    0,
    'rule store-only-what-decodes: an unreadable record was appended',
  );
}

/** A delayed job is listed in a block. Losing that block, or the head, must not finish the job. */
export async function expectJobSurvivesRepair(kind: 'block' | 'head'): Promise<void> {
  const scenario = await startTransactionCluster();
  const { client, run, time } = scenario;
  await run(client.admin.createTopic({ name: 'jobs', partitions: 1 }));
  await run(client.admin.createQueue({ name: 'q', topics: ['jobs'] }));
  const send = (value: string, delayMs: number) =>
    run(client.producer().send({ topic: 'jobs', value, deliverAt: time.clock.wall() + delayMs }));
  await send('delayed', 8_000);
  await send('prompt', 0);
  const done = new Set<string>();
  const workUntil = async (value: string): Promise<void> => {
    const worker = client.queue('q');
    const running = worker.run((job) => void done.add(String(job.value)));
    ok(
      await time.runUntil(() => done.has(value), 20_000),
      `rule coordinator-repair-finishes-no-job: the ${value} job was lost`,
    );
    await run(Promise.all([worker.close(), running]));
  };
  await workUntil('prompt');
  await time.advance(500);
  const target = await spoilRecord(scenario, queuesTopic, (key) => key.includes(kind));
  const { status } = await run(client.admin.health());
  deepStrictEqual(
    status,
    'unavailable',
    'rule unreadable-state-is-not-served: the coordinator skipped an unreadable record',
  );
  await run(client.admin.repairCoordinator(target, { acceptLoss: true }));
  await moveLeader(scenario, 'jobs', 0);
  await workUntil('delayed');
}
