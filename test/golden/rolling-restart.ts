import { expect } from 'vitest';
import { readReplica, waitForLeader } from '../../broker/testing/cluster-view.ts';
import type { ProcessNode } from '../../broker/testing/process-node.ts';
import { SteadyWriter } from '../../broker/testing/steady-writer.ts';
import type { Client } from '../../client/index.ts';
import type { TopicPartition } from '../../proto/model/ids.ts';

/** Restarts the nodes one at a time while writing to an empty partition that all of them replicate. */
export async function expectLosslessRestarts(
  client: Client,
  partition: TopicPartition,
  nodes: readonly ProcessNode[],
  beforeRestart: (step: number) => Promise<void> = () => Promise.resolve(),
): Promise<void> {
  const replicas = new Set(nodes).size;
  const writer = new SteadyWriter(client, { ...partition, everyMs: 20 });
  await waitForLeader(client, partition, replicas);
  for (const [step, node] of nodes.entries()) {
    await beforeRestart(step);
    expect(await node.kill('SIGTERM')).toBe(0);
    node.start();
    await node.ready();
    await waitForLeader(client, partition, replicas);
    await writer.waitForAcks(10);
  }
  await writer.stop();
  expect(writer.failed).toBe(0);
  expect(writer.history.check(await readReplica(client, partition))).toMatchObject({
    lost: 0,
    duplicated: 0,
    damaged: 0,
    misplaced: 0,
  });
}
