import { expect, it } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

it.skipIf(browserPath === undefined)(
  'an address with half an escape in it names no partition, and the page lives',
  async () => {
    await using cluster = await startCluster({ nodes: 1 });
    await using browser = await launch();
    const url = `${cluster.dashboards[0] ?? ''}/#/partition/orders%/0`;
    const { page } = await openPage(browser, url, { width: 1440, height: 1000 });
    await expect
      .poll(() => page.locator('.live').textContent(), { timeout: 5_000 })
      .toBe('live from node 1');
    expect(await page.locator('main').textContent()).toContain('names no partition orders%/0');
  },
);
