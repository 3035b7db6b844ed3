import { expect, it } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

it.skipIf(browserPath === undefined)(
  'a node that refuses is not called gone: the page says why',
  async () => {
    await using cluster = await startCluster({ nodes: 1 });
    const browser = await launch();
    const port = cluster.dashboards[0]?.split(':').at(-1) ?? '';
    // A name that leads to this machine and is none of its own.
    const url = `http://other.localhost:${port}`;
    const { page } = await openPage(browser, url, { width: 1440, height: 1000 });
    const banner = page.locator('#banner p');
    await banner.waitFor();
    expect(await banner.textContent()).toMatch(
      /^The node shows nothing new: the Host header names another machine\./,
    );
    await browser.close();
  },
);
