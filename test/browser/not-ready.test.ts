import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import type { StateMessage } from '../../proto/console/messages.ts';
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

/** The page of a node whose stream tells this. */
async function pageOf(cluster: { readonly dashboards: readonly string[] }, told: StateMessage) {
  const browser = await launch();
  onTestFinished(() => browser.close());
  const url = cluster.dashboards[0] ?? '';
  const { page } = await openPage(browser, 'about:blank', { width: 1440, height: 1000 });
  await page.route('**/api/live', (route) =>
    route.fulfill({ body: `data: ${JSON.stringify({ ...told, wallMs: Date.now() })}\n\n` }),
  );
  await page.goto(url);
  return page;
}

it.skipIf(browserPath === undefined)('a node that is not ready is not said to serve', async () => {
  await using cluster = await startCluster({ nodes: 1 });
  const page = await pageOf(cluster, state);
  const pills = page.locator('.card .pill');
  await pills.first().waitFor();
  expect(await pills.allTextContents()).toEqual(['serves', 'not ready']);
});

it.skipIf(browserPath === undefined)(
  'a node without metadata calls no partition well',
  async () => {
    await using cluster = await startCluster({ nodes: 1 });
    const untold = { ...state, revision: 0, isStale: true, controller: null, nodes: [] };
    const page = await pageOf(cluster, untold);
    await page.getByText('out of touch, may be old').waitFor();
    const notes = await page.locator('.tile-note').allTextContents();
    expect(notes.slice(0, 4)).toEqual(Array(4).fill('not known'));
  },
);
