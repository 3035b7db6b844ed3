import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../broker/main/cluster.ts';
import type { StateMessage } from '../../proto/dashboard/messages.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

/** Neither fenced nor silent, as a broker that catches up after its start. */
const state: StateMessage = {
  ...{
    kind: 'state',
    isFull: true,
    wallMs: 0,
    revision: 1,
    isStale: false,
    controller: 1,
    term: 1,
  },
  ...{ topics: [], goneTopics: [], partitions: [], replicas: [] },
  nodes: [true, false].map((isReady, at) => ({
    ...{ id: at + 1, address: '', rack: '', state: 'active', intent: 'serve', voter: null },
    ...{ leaders: 0, replicas: 0, heardMs: 0, http: '' },
    figures: {
      ...{ isReady, residentBytes: 0, loopDelayUs: 0, produceMs: [] },
      ...{ producedBytes: 0, producedRecords: 0, fetchedBytes: 0 },
    },
  })),
};

it.skipIf(browserPath === undefined)('a node that is not ready is not said to serve', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const browser = await launch();
  onTestFinished(() => browser.close());
  const url = cluster.dashboards[0] ?? '';
  const { page } = await openPage(browser, 'about:blank', { width: 1440, height: 1000 });
  await page.route('**/api/live', (route) =>
    route.fulfill({ body: `data: ${JSON.stringify({ ...state, wallMs: Date.now() })}\n\n` }),
  );
  await page.goto(url);
  const pills = page.locator('.card .pill');
  await pills.first().waitFor();
  expect(await pills.allTextContents()).toEqual(['serves', 'not ready']);
});
