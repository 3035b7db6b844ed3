/** After an outage one broker is back, and no controller. */
import { expect, it } from 'vitest';
import { connectClient, startCluster } from '../scenarios/setup.ts';

it('who connects is told that controllers are missing, not that no broker is there', async () => {
  const { world, cluster } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const refusal = () => world.time.complete(connectClient(cluster), 30_000);
  for (const node of cluster.nodes) node.kill();
  await expect(refusal()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
  cluster.node(2)?.start();
  await expect(refusal()).rejects.toMatchObject({
    code: 'CONTROLLER_NOT_AVAILABLE',
    message: expect.stringContaining('responded, but') as string,
    retriable: true,
    outcome: 'not-written',
  });
});
