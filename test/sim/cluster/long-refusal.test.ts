/** A change whose refusal repeats more of what the client sent than a frame between nodes takes (F21). */
import { expect, it } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { startCluster } from '../scenarios/setup.ts';

it('is refused, and the controller goes on', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2]] }), 30_000);
  // Each of these is six characters in JSON.
  const name = '\u0001'.repeat(200_000);
  const request = { requestId: '', name: 't', set: new Map([[name, '1']]), reset: [name] };
  const { connector } = cluster.clientRuntime('own');
  const channel = connector.connect(cluster.addresses[0] ?? '', 'control');
  const answer = channel.unary(adminService.alterTopic, request, { deadlineMs: 10_000 });
  await expect(time.complete(answer, 30_000)).rejects.toMatchObject({ code: 'INVALID_CONFIG' });
  await time.complete(client.admin.deleteTopic('t'), 30_000);
});
