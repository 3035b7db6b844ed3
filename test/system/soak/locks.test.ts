import { expect, it, onTestFinished } from 'vitest';
import { locksTopicPartitions } from '../../../broker/coordinator/lock/core/lock-table.ts';
import { connect } from '../../../client/index.ts';
import { locksTopic } from '../../../proto/metadata/topic-name.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { until, waitForLeader } from '../../../tools/testing/cluster-view.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { type LockWorkload, startLockWorkload } from '../../faults/chaos/workloads/locks.ts';
import { contendedLock, guardedTopic } from '../../support/locks/contender.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';

it('keeps grants linearizable and stale tokens out of the log through pauses, kills and partitions', async () => {
  const cluster = await ProcessCluster.start({ nodes: 3, network: 'local', disk: 'lossy' });
  onTestFinished(() => cluster.stop());
  await using client = await connect({ brokers: cluster.brokers, logger: false });
  const workload = await startLockWorkload({ cluster, client, random: new SeededRandom(1) });
  const awaitCount = (kind: Parameters<LockWorkload['count']>[0], wanted: number) =>
    until(
      async () => workload.count(kind),
      (count) => count >= wanted,
      `${wanted} times ${kind}`,
      90_000,
    );
  const awaitProgress = () => awaitCount('fenced', workload.count('fenced') + 8);
  const targets = [
    { topic: locksTopic, partition: internalPartition(contendedLock, locksTopicPartitions) },
    { topic: guardedTopic, partition: 0 },
  ];

  try {
    await awaitProgress();
    for (const target of targets) {
      const leader = async () => {
        await until(
          () => client.admin.health(),
          ({ status }) => status === 'healthy',
          'a healthy cluster',
          60_000,
        );
        return cluster.node(await waitForLeader(client, target, 3));
      };
      const frozen = await leader();
      frozen.pause();
      await awaitProgress().finally(() => frozen.resume());

      const killed = await leader();
      await killed.kill('SIGKILL');
      await awaitProgress().finally(() => killed.start());

      const { id } = await leader();
      cluster.network.cutBoth(
        id,
        [1, 2, 3].filter((other) => other !== id),
      );
      await awaitProgress().finally(() => cluster.network.healAll());
    }
    await awaitCount('SIGKILL', 1);
    await awaitCount('expired', 1);
  } finally {
    expect((await workload.finish()).violations).toEqual([]);
  }
}, 400_000);
