/** A node that is a controller only has no lease by which to know that what it tells may be old. */
import { expect, it } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import type { FeedMessage, StateMessage } from '../../../../proto/console/messages.ts';

/** The first state that the dashboard tells of which this holds. */
async function told(address: string, holds: (state: StateMessage) => boolean) {
  const { body } = await fetch(`http://${address}/api/live`);
  let rest = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines.filter((one) => one.startsWith('data:'))) {
      const message = JSON.parse(line.slice('data:'.length)) as FeedMessage;
      if ('isStale' in message && holds(message)) return message;
    }
  }
  throw new Error('the stream has ended');
}

it('the dashboard of a controller that has lost its majority says that it is out of touch', async () => {
  const settings = { roles: 'controller', 'election-ms': '200' };
  await using cluster = await startCluster({ nodes: 2, settings });
  const [address = ''] = cluster.dashboards;
  expect(await told(address, ({ controller }) => controller !== null)).toMatchObject({
    isStale: false,
  });
  await cluster.kill(2);
  expect(await told(address, ({ controller }) => controller === null)).toMatchObject({
    isStale: true,
  });
});
