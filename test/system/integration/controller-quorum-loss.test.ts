import { expect, it } from 'vitest';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

it('a broker stays ready but reports lost controller contact when the quorum is down', async () => {
  await using cluster = await startDevCluster({ nodes: 3, settings: { 'session-ms': '1000' } });
  const get = async (path: string) =>
    (await fetch(`http://${cluster.httpAddresses[0]}${path}`)).text();
  const isInTouch = async () =>
    /^highwater_controller_quorum_reachable (.)$/m.exec(await get('/metrics'))?.[1];
  expect(await isInTouch()).toBe('1');
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  await expect.poll(isInTouch, { timeout: 10_000 }).toBe('0');
  expect(await get('/readyz')).toBe('ready\n');
  await cluster.restart(2);
  await expect.poll(isInTouch, { timeout: 10_000 }).toBe('1');
});
