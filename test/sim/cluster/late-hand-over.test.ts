/** A leader's word that its successor has everything is under way while the move is taken back and asked for again. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';

it('opens no round: what the leader has acknowledged alone in between stays', async () => {
  const { world, cluster } = createCluster(
    ['broker', 'broker', 'broker', 'controller'],
    undefined,
    {
      sessionMs: 10_000,
      heartbeatMs: 1_000,
    },
  );
  const { time, network } = world;
  const [leader, successor, controller] = [nodeId(2), nodeId(3), nodeId(4)];
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  const assignment = [[leader, successor]];
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  // This one knows no more than the leader does.
  const brokers = cluster.addresses.slice(leader - 1, leader);
  const near = await time.complete(openClient(cluster.clientRuntime('near'), { brokers }), 1_000);
  const producer = near.producer({ acks: 'leader' });
  const write = () => time.complete(producer.send({ topic: 't', value: 'v' }), 1_000);
  const state = () => cluster.partitions()[0]?.state;
  const replicaAt = (node: number) => [...(cluster.node(node)?.replicas ?? [])][0];
  const ask = async (): Promise<void> => {
    client.admin.elect({ topic: 't', partition: 0 }, { leader: successor }).catch(() => undefined);
    await time.runUntil(() => state()?.successor === successor, 500);
  };
  await write();

  const far = { latencyMs: 1_200, jitterMs: 0 };
  network.setDelay(leader, controller, far);
  network.setDelay(controller, leader, far);
  await ask();
  await time.runUntil(() => state()?.successor === undefined, 2_500);
  await time.advance(100);
  await ask();
  // It hears only now that the first move was taken back.
  const { role } = replicaAt(leader)?.state ?? {};
  await time.runUntil(() => role?.kind === 'leader' && !role.hasReportedReady, 1_500);
  const { offset } = await write();
  await time.advance(6_000);

  expect(replicaAt(state()?.leader ?? 0)?.highWatermark).toBe(Number(offset) + 1);
});
