import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import { InProcessControl } from '../../../../broker/testing/dev/cluster-control.ts';

it('shows a node as killed if its restart fails', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const control = new InProcessControl(cluster);
  await control.act(1, 'kill');
  const other = createServer();
  onTestFinished(() => void other.close());
  const port = Number(control.http(1).split(':')[1]);
  await new Promise<void>((resolve) => other.listen(port, '127.0.0.1', resolve));
  await expect(control.act(1, 'restart')).rejects.toThrow('cannot listen');
  expect(control.nodes()).toEqual([{ id: 1, condition: 'killed', offers: ['restart'] }]);
});
