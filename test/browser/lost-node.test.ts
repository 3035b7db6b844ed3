/** What the page says, and lets one do, when a node is gone. */
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { connect } from '../../client/index.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

const desk = { width: 1440, height: 1000 };

describe.skipIf(browserPath === undefined)('a node is gone', () => {
  let browser: Browser;
  beforeAll(async () => {
    browser = await launch();
  });
  afterAll(() => browser.close());

  it('"Stay here" takes a press during which the banner counts on', async () => {
    await using cluster = await startCluster({ nodes: 3 });
    const { page } = await openPage(browser, `http://${cluster.dashboards[0]}`, desk);
    await page.locator('[data-node="2"] .pill', { hasText: 'serves' }).waitFor();
    await cluster.kill(1);
    await page.getByRole('button', { name: 'Stay here' }).focus();
    await page.keyboard.down('Space');
    const banner = () => page.locator('#banner').textContent();
    await expect.poll(banner, { timeout: 20_000 }).not.toBe(await banner());
    await page.keyboard.up('Space');
    await expect.poll(banner, { timeout: 20_000 }).toMatch(/is gone(?!.*Moving)/);
    await page.close();
  });

  it('the tiles do not say that writes are taken while partitions have no leader', async () => {
    await using cluster = await startCluster({ nodes: 3 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 3, replicationFactor: 1 });
    const { page } = await openPage(browser, `http://${cluster.dashboards[0]}`, desk);
    await cluster.kill(2);
    await page.locator('[data-tile="leaderless"].tile-bad').waitFor();
    expect(await page.locator('.tiles').textContent()).not.toMatch(/is taken|sets are full/);
    await page.close();
  });
});
