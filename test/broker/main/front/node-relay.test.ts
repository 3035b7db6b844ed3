/** The front passes questions of pages on to nodes, and keeps nothing open for a page that has gone. */
import { once } from 'node:events';
import { createServer, get, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, it } from 'vitest';
import { startFront } from '../../../../broker/main/front/front.ts';

it('a page that has gone before the node answered leaves no question behind', async () => {
  const node = createServer();
  await new Promise<void>((listens) => node.listen(0, '127.0.0.1', listens));
  const { port } = node.address() as AddressInfo;
  const control = {
    nodes: () => [{ id: 1, condition: 'running', offers: [] }] as const,
    http: () => `127.0.0.1:${port}`,
    act: () => Promise.resolve(),
  };
  const front = await startFront(control, 0);
  const page = get(`${front.address}/api/records`);
  page.on('error', () => undefined);
  const [, answer] = (await once(node, 'request')) as [unknown, ServerResponse];
  page.destroy();
  // Sooner than the front gives a node up.
  await once(answer, 'close', { signal: AbortSignal.timeout(4_000) });
  expect(answer.destroyed).toBe(true);
  await front.close();
  node.close();
});
