import { expect, it } from 'vitest';
import { startCluster } from '../../../../broker/testing/cluster.ts';
import type { FeedMessage, StateMessage } from '../../../../proto/console/messages.ts';

/** Returns the first state message of the live feed that matches. */
async function firstState(address: string, matches: (state: StateMessage) => boolean) {
  const { body } = await fetch(`http://${address}/api/live`);
  let rest = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    for (const line of lines.filter((candidate) => candidate.startsWith('data:'))) {
      const message = JSON.parse(line.slice('data:'.length)) as FeedMessage;
      if ('isStale' in message && matches(message)) return message;
    }
  }
  throw new Error('the stream has ended');
}

it('marks the feed of a controller-only node as stale when it loses its quorum', async () => {
  const settings = { roles: 'controller', 'election-ms': '200' };
  await using cluster = await startCluster({ nodes: 2, settings });
  const [address = ''] = cluster.dashboards;
  expect(await firstState(address, ({ controller }) => controller !== null)).toMatchObject({
    isStale: false,
  });
  await cluster.kill(2);
  expect(await firstState(address, ({ controller }) => controller === null)).toMatchObject({
    isStale: true,
  });
});
