/** The buttons of the dashboard, for nodes of this process. */
import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import { InProcessControl } from '../../../../broker/testing/dev/in-process-control.ts';

it('a node that could not be started again is not shown as running', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const control = new InProcessControl(cluster);
  await control.act(1, 'kill');
  const other = createServer();
  onTestFinished(() => void other.close());
  const port = Number(control.http(1).split(':')[1]);
  await new Promise<void>((listens) => other.listen(port, '127.0.0.1', listens));
  await expect(control.act(1, 'restart')).rejects.toThrow('cannot listen');
  expect(control.nodes()).toEqual([{ id: 1, condition: 'killed', offers: ['restart'] }]);
});
