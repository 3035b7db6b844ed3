/** An attempt at a change is held up between a broker and the controller, and arrives after a later one was answered. */
import { expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

/** `first` loses its connection to the broker that is held up; `next` is asked for once it has its answer. */
async function overtaken(first: Change, next: Change) {
  const { world, cluster } = await startCluster(['broker', 'broker', 'controller'], 3_000);
  const { time, network } = world;
  const brokers = cluster.addresses.slice(0, 1);
  const client = await time.complete(openClient(cluster.clientRuntime('near'), { brokers }), 500);
  network.cut(nodeId(1), nodeId(3));
  const answered = first(client.admin).catch((caught: unknown) => caught);
  await time.advance(10);
  cluster.rpc.disconnect('near', cluster.node(1)?.host ?? '');
  const answer = await time.complete(answered, 500);
  await time.complete(next(client.admin), 500);
  network.healAll();
  await time.advance(1_000);
  return { answer, cluster };
}

type Change = (admin: Client['admin']) => Promise<unknown>;

it('a deletion that was refused does not delete the topic that is made next', async () => {
  const { answer, cluster } = await overtaken(
    (admin) => admin.deleteTopic('t'),
    (admin) => admin.createTopic({ name: 't', assignment: [[2]] }),
  );
  expect(answer).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'not-written' });
  expect(cluster.partitions().map(({ topic }) => topic.name)).toContain('t');
});

it('a change that found nothing to do does not take back the next', async () => {
  const { cluster } = await overtaken(
    (admin) => admin.drain(2, { undo: true }),
    (admin) => admin.drain(2),
  );
  expect(cluster.image?.brokers.get(nodeId(2))?.intent).toBe('drain');
});
