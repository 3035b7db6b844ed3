import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createNodeMachine } from '../../../broker/main/machine.ts';
import { startNode } from '../../../broker/main/node.ts';
import { freePorts } from '../../../broker/testing/free-ports.ts';
import { singleNodeConfig } from './lone-node.ts';

it('is live but not ready while waiting for the other voters', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-starting-'));
  const [http, absent] = await freePorts(2);
  const config = singleNodeConfig(data, {
    quorum: `1@127.0.0.1:1,2@127.0.0.1:${absent}`,
    'http-listen': `127.0.0.1:${http}`,
  });
  const get = (path: string): Promise<string> =>
    fetch(`http://127.0.0.1:${http}${path}`).then(
      async (response) => `${response.status} ${await response.text()}`,
      () => 'no response',
    );
  const stop = new AbortController();
  const machine = createNodeMachine(config);
  const started = startNode(config, machine, stop.signal).catch((error: unknown) => error);
  await expect.poll(() => get('/healthz')).toBe('200 ok\n');
  expect(await get('/readyz')).toBe('503 waiting to join a cluster\n');
  for (const path of ['/', '/metrics', '/api/live'])
    expect(await get(path)).toBe('503 the node is starting: waiting to join a cluster\n');
  stop.abort();
  expect(await started).toMatchObject({ code: 'CANCELLED' });
  expect(await get('/healthz')).toBe('no response');
  await rm(data, { recursive: true });
});
