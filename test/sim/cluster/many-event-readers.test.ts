/** Many ask a controller for its whole flight recorder at once (F36). */
import { expect, it } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { startCluster } from '../scenarios/setup.ts';

it('long pages of events are made one at a time, and every reader gets its own', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 3_000);
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2]] }), 30_000);
  for (let change = 0; change < 30; change++)
    await time.complete(client.admin.alterTopic('t', { 'retention.ms': 1e9 + change }), 30_000);
  const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
  const moments = new Set<number>();
  const readers = 50;
  for (let reader = 0; reader < readers; reader++)
    channel
      .stream(adminService.watchEvents, {
        onMessage: () => void moments.add(time.clock.now()),
        onClose: () => undefined,
      })
      .send({ fromSequence: 0, follow: false, kind: '', subject: '' });
  await time.advance(1_000);
  expect(moments.size).toBe(readers);
});
