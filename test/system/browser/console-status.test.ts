import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import { describeFork } from '../../../controller/state/core/fork.ts';
import { emptyHistory } from '../../../proto/metadata/history.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { revision } from '../../../proto/model/offset.ts';
import type { StateMessage } from '../../../tools/console/messages.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { browserPath, expectText, launch, openPage } from './open-browser.ts';

const desktop = { width: 1440, height: 1000 };

describe.skipIf(browserPath === undefined)('web console after a node failure', () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launch();
  });
  afterAll(() => browser.close());

  it('accepts a click on "Stay here" during the countdown to switch to another node', async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    const { page } = await openPage(browser, `http://${cluster.httpAddresses[0]}`, desktop);
    await page.locator('[data-node="2"] .pill', { hasText: 'active' }).waitFor();
    await cluster.kill(1);
    await page.getByRole('button', { name: 'Stay here' }).focus();
    await page.keyboard.down('Space');
    const banner = () => page.locator('#banner').textContent();
    await expect.poll(banner, { timeout: 20_000 }).not.toBe(await banner());
    await page.keyboard.up('Space');
    await expect.poll(banner, { timeout: 20_000 }).toMatch(/is unreachable(?!.*Switching)/);
    await page.close();
  });

  it('does not claim that writes are accepted while partitions are leaderless', async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 3, replicationFactor: 1 });
    const { page } = await openPage(browser, `http://${cluster.httpAddresses[0]}`, desktop);
    await cluster.kill(2);
    await page.locator('[data-tile="leaderless"].tile-bad').waitFor();
    expect(await page.locator('.tiles').textContent()).not.toMatch(/is accepted|ISRs are complete/);
    await page.close();
  });
});

const longWait = { timeout: 20_000 };

describe.skipIf(browserPath === undefined)('web console with stale data', () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launch();
  });
  afterAll(() => browser.close());

  it('shows a warning while its node is isolated from the controllers', async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const url = `http://${cluster.httpAddresses[0]}/#/partition/orders/0`;
    const { page } = await openPage(browser, url, desktop);
    await page.locator('.page-head .pill', { hasText: 'in sync' }).waitFor();
    const banner = () => page.locator('#banner').textContent();
    cluster.isolate(1);
    await expect.poll(banner, longWait).toMatch(/^Node 1 has lost contact with the controllers/);
    cluster.heal(1);
    await expect.poll(banner, longWait).toBe('');
    await page.close();
  });

  it('shows the age of the newest recovery point', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const settings = { 'remote-storage': `file://${root}` };
    await using cluster = await startDevCluster({ nodes: 1, settings });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.backups.create();
    const { page } = await openPage(browser, `http://${cluster.httpAddresses[0]}`, desktop);
    await expectText(page, '[data-tile="last-backup"]', /\d.*age of the newest recovery point/);
    await page.close();
  });

  it('claims no health once the quorum is lost', async () => {
    await using cluster = await startDevCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 3 });
    const { page } = await openPage(browser, `http://${cluster.httpAddresses[0]}`, desktop);
    await expectText(page, '.tiles', 'acks=all is accepted');
    await Promise.all([cluster.kill(2), cluster.kill(3)]);
    await expectText(page, '.tile-note', /^(unknown\n){4}no contact/);
    expect(await page.locator('.pill-good').count()).toBe(0);
    await page.close();
  });

  it('hides the details of a deleted partition', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const url = `http://${cluster.httpAddresses[0]}/#/partition/orders/0`;
    const { page } = await openPage(browser, url, desktop);
    await page.locator('.page-head .pill', { hasText: 'in sync' }).waitFor();
    await client.admin.deleteTopic('orders');
    await page.getByText('Partition orders/0 was not found').waitFor();
    expect(await page.locator('main').innerText()).not.toMatch(/in sync|leader epoch/);
    await page.close();
  });

  it('reconnects when its live updates fall behind', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const { page } = await openPage(browser, `http://${cluster.httpAddresses[0]}`, desktop);
    // Node stats arrive with the first delta, which also sets the baseline delay.
    await page.locator('[data-node="1"] .pill', { hasText: 'active' }).waitFor();
    const request = page.waitForRequest('**/api/live', longWait);
    // Advancing the page's clock is equivalent to delaying the feed.
    await page.evaluate('{ const now = Date.now; Date.now = () => now() + 60_000; }');
    await expect(request).resolves.toBeDefined();
    await page.close();
  });
});

/** Node 2 is unfenced and reporting but not ready, like a broker catching up after a restart. */
const state: StateMessage = {
  ...{
    kind: 'state',
    isFull: true,
    timestampMs: 0,
    revision: 1,
    isStale: false,
    controller: 1,
    term: 1,
  },
  ...{ topics: [], deletedTopics: [], partitions: [], replicas: [] },
  nodes: [true, false].map((isReady, at) => ({
    ...{ id: at + 1, address: '', rack: '', state: 'active', intent: 'serve', voter: null },
    ...{ leaders: 0, replicas: 0, statsAgeMs: 0, http: '' },
    stats: {
      ...{ isReady, coordinatorProblems: [], residentBytes: 0, loopDelayUs: 0, produceMs: [] },
      ...{ producedBytes: 0, producedRecords: 0, fetchedBytes: 0 },
    },
  })),
};

/** Opens the console with a stubbed feed. */
async function openWithFeed(
  cluster: { readonly httpAddresses: readonly string[] },
  message: StateMessage,
) {
  const browser = await launch();
  onTestFinished(() => browser.close());
  const url = cluster.httpAddresses[0] ?? '';
  const { page } = await openPage(browser, 'about:blank', { width: 1440, height: 1000 });
  await page.route('**/api/live', (route) =>
    route.fulfill({ body: `data: ${JSON.stringify({ ...message, timestampMs: Date.now() })}\n\n` }),
  );
  await page.goto(url);
  return page;
}

describe.skipIf(browserPath === undefined)('web console during node start-up', () => {
  it('shows a node that is not ready as "not ready"', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const page = await openWithFeed(cluster, state);
    const pills = page.locator('.card .pill');
    await pills.first().waitFor();
    expect(await pills.allTextContents()).toEqual(['active', 'not ready']);
  });

  it('shows a coordinator that cannot load', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const nodes = state.nodes.map((node) => ({
      ...node,
      stats: node.stats && {
        ...node.stats,
        coordinatorProblems: [`Broker ${node.id} cannot load`],
      },
    }));
    await expectText(
      await openWithFeed(cluster, { ...state, nodes }),
      'main',
      'Broker 2 cannot load',
    );
  });

  it('shows a limit of the cluster once, however many nodes report it', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const limits = { problems: ['The cluster has reached'], warnings: ['Warning: A principal'] };
    const nodes = state.nodes.map((node) => ({
      ...node,
      stats: node.stats && { ...node.stats, limits },
    }));
    const page = await openWithFeed(cluster, { ...state, nodes });
    await expectText(page, 'main', 'Warning: A principal');
    expect(await page.getByText('The cluster has reached').count()).toBe(1);
  });

  it('shows a halted replica, quarantined logs and damaged records, with a link to the guide', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const nodes = state.nodes.map((node) => ({
      ...node,
      stats: node.stats && {
        ...node.stats,
        storage: {
          haltedReplicas: 1,
          haltedPartitions: ['orders/0'],
          quarantinedLogs: 2,
          damagedRanges: 3,
          damagedOffsets: [],
        },
      },
    }));
    const page = await openWithFeed(cluster, { ...state, nodes });
    await expectText(page, 'main', 'Broker 2 has halted 1 replica (orders/0)');
    await expectText(page, 'main', 'Broker 2 keeps 2 logs in quarantine');
    await expectText(page, 'main', 'Broker 2 has 3 damaged ranges of records');
    const link = await page.locator('.problem a').first().getAttribute('href');
    const guide = await fetch(`http://${cluster.httpAddresses[0]}${link}`);
    expect(await guide.text()).toContain('## A replica has halted');
  });

  it('shows a fork of the metadata, with a link to the guide', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const fork = describeFork({
      sides: [[1, 3], [2]].map((nodes, at) => ({
        nodes: nodes.map(nodeId),
        history: { ...emptyHistory, revision: revision(61 - at), digest: 0x5e0c91d2 * (at + 1) },
      })),
    });
    const page = await openWithFeed(cluster, { ...state, isStale: true, controller: null, fork });
    await expectText(page, '#banner', 'nodes 1, 3 have history 5e0c91d2 at revision 61');
    const link = await page.locator('#banner a').getAttribute('href');
    const guide = await fetch(`http://${cluster.httpAddresses[0]}${link}`);
    expect(await guide.text()).toContain('--choose-history');
  });

  it('shows partition health as unknown when the node has no metadata', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const withoutMetadata = { ...state, revision: 0, isStale: true, controller: null, nodes: [] };
    const page = await openWithFeed(cluster, withoutMetadata);
    await page.getByText('no contact, may be stale').waitFor();
    const notes = await page.locator('.tile-note').allTextContents();
    expect(notes.slice(0, 4)).toEqual(Array(4).fill('unknown'));
  });
});
