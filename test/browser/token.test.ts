import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startSingleNode } from '../broker/main/lone-node.ts';
import { browserPath, launch, openPage } from './open-browser.ts';

it.skipIf(browserPath === undefined)(
  'a token that was typed with another keyboard layout can be typed again, and one that is refused is called so',
  async () => {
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
      await page.getByRole('button', { name: 'Show' }).click();
    };
    const form = page.locator('#banner form');
    await type('ы3скуе');
    expect(await form.textContent()).not.toMatch(/refused/);
    await type('wrong');
    expect(await form.textContent()).toMatch(/^The token was refused\./);
    await type('s3cret');
    await expect
      .poll(() => page.locator('.live').textContent(), { timeout: 20_000 })
      .toBe('live from node 1');
  },
);
