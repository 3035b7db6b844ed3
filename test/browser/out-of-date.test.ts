/** What is shown may be old although the stream goes on: the page must not pass it off as the present. */
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { connect } from '../../client/index.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

const desk = { width: 1440, height: 1000 };
const patient = { timeout: 20_000 };

describe.skipIf(browserPath === undefined)('a page', () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launch();
  });
  afterAll(() => browser.close());

  it('says in every view that its node is cut off, and no longer once it is not', async () => {
    await using cluster = await startCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const url = `http://${cluster.dashboards[0]}/#/partition/orders/0`;
    const { page } = await openPage(browser, url, desk);
    await page.locator('.page-head .pill', { hasText: 'in sync' }).waitFor();
    const banner = () => page.locator('#banner').textContent();
    cluster.isolate(1);
    await expect.poll(banner, patient).toMatch(/^Node 1 is out of touch with the controllers/);
    cluster.heal(1);
    await expect.poll(banner, patient).toBe('');
    await page.close();
  });

  it('shows nothing more of a partition that was deleted', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const url = `http://${cluster.dashboards[0]}/#/partition/orders/0`;
    const { page } = await openPage(browser, url, desk);
    await page.locator('.page-head .pill', { hasText: 'in sync' }).waitFor();
    await client.admin.deleteTopic('orders');
    await page.getByText('The metadata names no partition').waitFor();
    expect(await page.locator('main').innerText()).not.toMatch(/in sync|Leader epoch/);
    await page.close();
  });

  it('asks for a snapshot where what it reads was sent long ago', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    const { page } = await openPage(browser, `http://${cluster.dashboards[0]}`, desk);
    // The first figures of a node come with the first change.
    await page.locator('[data-node="1"] .pill', { hasText: 'serves' }).waitFor();
    const asked = page.waitForRequest('**/api/live', patient);
    // To the page it is the same whether a minute passes here or on the way.
    await page.evaluate('{ const now = Date.now; Date.now = () => now() + 60_000; }');
    await expect(asked).resolves.toBeDefined();
    await page.close();
  });
});
