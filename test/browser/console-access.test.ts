import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { startSingleNode } from '../broker/main/single-node.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

describe.skipIf(browserPath === undefined)('web console token prompt', () => {
  it('allows another attempt after a non-ASCII token and reports a rejected one', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'highwater-token-'));
    const tokens = join(folder, 'tokens');
    await writeFile(tokens, 's3cret anna read\n');
    const node = await startSingleNode(join(folder, 'data'), { 'tokens-file': tokens });
    const browser = await launch();
    onTestFinished(async () => {
      await browser.close();
      await node.kill();
      await rm(folder, { recursive: true });
    });
    const url = `http://${node.addresses.http}`;
    const { page } = await openPage(browser, url, { width: 1440, height: 1000 });
    const type = async (token: string): Promise<void> => {
      await page.getByLabel('Token').fill(token);
      await page.getByRole('button', { name: 'Sign in' }).click();
    };
    const form = page.locator('#banner form');
    await type('ы3скуе');
    expect(await form.textContent()).not.toMatch(/rejected/);
    await type('wrong');
    expect(await form.textContent()).toMatch(/^The token was rejected\./);
    await type('s3cret');
    await expect
      .poll(() => page.locator('.live').textContent(), { timeout: 20_000 })
      .toBe('live from node 1');
  });
});

describe.skipIf(browserPath === undefined)('web console Host check', () => {
  it('shows the reason for a rejected feed request instead of "unreachable"', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    const browser = await launch();
    const port = cluster.dashboards[0]?.split(':').at(-1) ?? '';
    // Resolves to loopback, but is not an allowed Host header.
    const url = `http://other.localhost:${port}`;
    const { page } = await openPage(browser, url, { width: 1440, height: 1000 });
    const banner = page.locator('#banner p');
    await banner.waitFor();
    expect(await banner.textContent()).toMatch(
      /^The node is not sending updates: the Host header does not name this machine; use its IP address or localhost\./,
    );
    await browser.close();
  });
});

describe.skipIf(browserPath === undefined)('web console routing', () => {
  it('shows "not found" for a malformed URL escape and stays connected', async () => {
    await using cluster = await startCluster({ nodes: 1 });
    await using browser = await launch();
    const url = `${cluster.dashboards[0] ?? ''}/#/partition/orders%/0`;
    const { page } = await openPage(browser, url, { width: 1440, height: 1000 });
    await expect
      .poll(() => page.locator('.live').textContent(), { timeout: 5_000 })
      .toBe('live from node 1');
    expect(await page.locator('main').textContent()).toContain('Partition orders%/0 was not found');
  });
});
