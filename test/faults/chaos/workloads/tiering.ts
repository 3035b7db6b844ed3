/**
 * A producer and a reader on a topic whose segments leave the brokers as soon as they are uploaded.
 * The final reads therefore come from the bucket, which changing leaders have written.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ProcessCluster } from '../../../../tools/testing/process-cluster.ts';
import { thisBuild } from '../../../support/builds.ts';
import { replicationFactor } from '../faults/fault.ts';
import { listAssignments, type PartitionAssignment, readAllReplicas } from '../final-checks.ts';
import { checkHistory, formatAnomaly, inconclusiveReason } from '../history/checker.ts';
import type { Operation } from '../history/operation.ts';
import { ChaosProducer, ChaosReader } from '../workload.ts';
import type { RunningWorkload, WorkloadContext } from './optional-workload.ts';

const topic = 'tiered';

export async function startTieringWorkload({
  cluster,
  client,
  otherBuild = thisBuild,
}: WorkloadContext): Promise<RunningWorkload> {
  const config = {
    'remote.storage.enable': true,
    'remote.upload.interval.ms': 2_000,
    'local.retention.bytes': 0,
    'segment.bytes': 16 * 1024,
  };
  await client.admin.createTopic({ name: topic, partitions: 1, replicationFactor, config });
  const history: Operation[] = [];
  const record = (operation: Operation): void => void history.push(operation);
  const options = {
    brokers: cluster.brokers,
    topic,
    partition: 0,
    acks: 'all',
    intervalMs: 20,
    record,
    library: otherBuild.library,
  } as const;
  const [producer, reader] = [await ChaosProducer.start(options), await ChaosReader.start(options)];
  return {
    async finish() {
      await producer.stop();
      const assignments = await listAssignments(client, [topic]);
      const violations = await readAllReplicas(client, assignments, history);
      await reader.stop();
      const report = checkHistory(history);
      violations.push(...report.anomalies.map(formatAnomaly));
      const remoteOnly = Math.min(
        ...assignments.flatMap((partition) => localStartOffsets(cluster, partition)),
      );
      const inconclusive =
        remoteOnly > 0 ? inconclusiveReason(report) : 'a replica still has every record';
      if (inconclusive !== undefined) violations.push(`inconclusive run: ${inconclusive}`);
      return {
        summary: `${report.sends.ok} acknowledged, ${remoteOnly} only in the bucket`,
        violations,
      };
    },
  };
}

function localStartOffsets(
  cluster: ProcessCluster,
  { topicId, partition, replicas }: PartitionAssignment,
): number[] {
  return replicas.map((id) => {
    const names = readdirSync(join(cluster.node(id).data, 'logs', `${topicId}-${partition}`));
    return Math.min(
      ...names.filter((name) => name.endsWith('.log')).map((name) => Number.parseInt(name, 10)),
    );
  });
}
