/** End-of-run checks: reads every replica through the client, then audits its files. */
import { join } from 'node:path';
import type { Client } from '../../../client/index.ts';
import { readReplica as readServed, until } from '../../../tools/testing/cluster-view.ts';
import type { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import { auditReplicas, readReplica } from './audit/audit.ts';
import type { Operation, Poll, Send } from './history/operation.ts';
import { partitionName } from './workload.ts';

/** A partition and its replicas after the cluster has healed. */
export interface PartitionAssignment {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly replicas: readonly number[];
}

export async function listAssignments(
  client: Client,
  topics: readonly string[],
): Promise<PartitionAssignment[]> {
  const infos = await Promise.all(
    topics.map(async (topic) => ({ topic, ...(await client.admin.describeTopic(topic)) })),
  );
  return infos.flatMap(({ topic, topicId, partitions }) =>
    partitions.map(({ partition, replicas }) => ({ topic, topicId, partition, replicas })),
  );
}

/**
 * Reads every replica up to the last acknowledged offset and appends the result to `history`.
 * Returns a message for each replica that did not reach that offset in time.
 */
export async function readAllReplicas(
  client: Client,
  assignments: readonly PartitionAssignment[],
  history: Operation[],
): Promise<string[]> {
  const violations: string[] = [];
  for (const { topic, partition, replicas } of assignments)
    for (const node of replicas) {
      const name = partitionName(topic, partition);
      const end = topic === 'leader' ? 0 : endOffset(acknowledged(history, name));
      const invokedMs = performance.now();
      let records: Poll['records'] = [];
      await until(
        async () => {
          records = (await readServed(client, { topic, partition }, node)).map(
            ({ offset, value }) => ({ offset: Number(offset), value: value.toString() }),
          );
          return (records.at(-1)?.offset ?? -1) + 1;
        },
        // Followers learn the high watermark slightly after the leader.
        (reached) => reached >= end,
        `node ${node} to serve ${name} up to offset ${end}`,
        120_000,
      ).catch((caught: unknown) => violations.push(String(caught)));
      const times = { invokedMs, completedMs: performance.now() };
      const process = `final-${node}`;
      history.push({
        kind: 'poll',
        process,
        partition: name,
        ...times,
        records,
        finalReplica: node,
      });
    }
  return violations;
}

/** Audits the segment files of the stopped nodes and returns the violations. */
export function auditFiles(
  cluster: ProcessCluster,
  assignments: readonly PartitionAssignment[],
  history: readonly Operation[],
): string[] {
  return assignments.flatMap(({ topic, topicId, partition, replicas }) => {
    const name = partitionName(topic, partition);
    try {
      const contents = new Map(
        replicas.map((id) => [
          id,
          readReplica(join(cluster.node(id).data, 'logs', `${topicId}-${partition}`)),
        ]),
      );
      const kept = topic === 'leader' ? [] : acknowledged(history, name);
      return auditReplicas({ partition: name, replicas: contents, acknowledged: kept });
    } catch (caught) {
      return [`${name}: ${caught instanceof Error ? caught.message : String(caught)}`];
    }
  });
}

function acknowledged(history: readonly Operation[], partition: string): Send[] {
  return history.filter(
    (operation): operation is Send =>
      operation.kind === 'send' && operation.outcome === 'ok' && operation.partition === partition,
  );
}

/** The offset after the highest acknowledged one. */
function endOffset(sends: readonly Send[]): number {
  return sends.reduce((end, { offset = -1 }) => Math.max(end, offset + 1), 0);
}
