/** One fault each: the cluster is whole before and after, and the longest gap in between is returned. */

import {
  type PartitionRef,
  partitionInfo,
  until,
  waitForLeader,
} from '../../broker/testing/cluster-view.ts';
import type { SteadyWriter } from '../../broker/testing/steady-writer.ts';
import type { Client } from '../../client/index.ts';
import type { ProcessCluster, ProcessNode } from '../../test/support/process-cluster.ts';

export interface Scene {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly writer: SteadyWriter;
  readonly progress: (text: string) => void;
}

export const place: PartitionRef = { topic: 'failover', partition: 0 };
const moveAttemptsMax = 3;

/** Kills the leader's process, if asked for the one that is also the active controller. */
export async function killTrial(scene: Scene, isController: boolean): Promise<number> {
  if (isController) await moveTo(scene, await activeController(scene));
  const node = await steadyLeader(scene);
  const gap = await gapOver(scene, async () => {
    await node.kill('SIGKILL');
    await scene.writer.waitForAcks(100);
  });
  node.start();
  return told(scene, isController ? 'kill, active controller' : 'kill', gap);
}

/** Stops the leader's process as if it hung; it goes on once another one leads. */
export async function pauseTrial(scene: Scene): Promise<number> {
  const node = await steadyLeader(scene);
  const gap = await gapOver(scene, async () => {
    node.pause();
    // What was on its way is acknowledged before the gap begins.
    await new Promise((resolve) => setTimeout(resolve, 100));
    await scene.writer.waitForAcks(100);
  });
  node.resume();
  return told(scene, 'pause', gap);
}

/** Moves the lead to the next node while everything is well. */
export async function handOverTrial(scene: Scene): Promise<number> {
  const node = await steadyLeader(scene);
  const gap = await gapOver(scene, async () => {
    await moveTo(scene, (node.id % 3) + 1);
    await scene.writer.waitForAcks(50);
  });
  return told(scene, 'hand-over', gap);
}

/** Restarts every node in order, each one once the one before is back in sync. */
export async function restartAll(scene: Scene): Promise<number> {
  await steadyLeader(scene);
  const gap = await gapOver(scene, async () => {
    for (const node of scene.cluster.nodes) {
      await node.kill('SIGTERM');
      node.start();
      await node.ready();
      await waitForLeader(scene.client, place, 3);
    }
    await scene.writer.waitForAcks(50);
  });
  return told(scene, 'rolling restart', gap);
}

async function gapOver({ writer }: Scene, fault: () => Promise<void>): Promise<number> {
  writer.takeLongestGapMs();
  await fault();
  return writer.takeLongestGapMs();
}

/** The leader of a whole cluster that acknowledges steadily. */
async function steadyLeader({ cluster, client, writer }: Scene): Promise<ProcessNode> {
  await Promise.all(cluster.nodes.map((node) => node.ready()));
  const leader = await waitForLeader(client, place, 3);
  await writer.waitForAcks(200);
  return cluster.node(leader);
}

/** A successor that answers after the round's grace loses to another replica: then it is asked for again. */
async function moveTo({ client, progress }: Scene, node: number): Promise<void> {
  for (let attempt = 0; attempt < moveAttemptsMax; attempt++) {
    await waitForLeader(client, place, 3);
    const before = await partitionInfo(client, place);
    if (before.leader === node) return;
    await client.admin.elect(place, { leader: node });
    const after = await until(
      () => partitionInfo(client, place),
      ({ leader, leaderEpoch }) => leader !== undefined && leaderEpoch > before.leaderEpoch,
      `the move to node ${node} is decided`,
    );
    if (after.leader === node) return;
    progress(`the move to node ${node} ended at node ${after.leader}`);
  }
  throw new Error(`node ${node} does not lead after ${moveAttemptsMax} moves to it`);
}

async function activeController({ client }: Scene): Promise<number> {
  const { controller } = await until(
    () => client.admin.describeCluster({ timeoutMs: 1_000 }),
    (cluster) => cluster.controller !== undefined,
    'an active controller',
  );
  return controller ?? 0;
}

function told({ progress }: Scene, what: string, gap: number): number {
  progress(`${what}: ${gap.toFixed(0)} ms`);
  return gap;
}
