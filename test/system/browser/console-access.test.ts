import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { startSingleNode } from '../../broker/main/single-node.ts';
import { password, startLoginNode } from '../../broker/security/login/login-node.ts';
import { act, browserPath, expectText, launch, openPage } from './open-browser.ts';

describe.skipIf(browserPath === undefined)('web console sign-in', () => {
  it('accepts a user with the right password only', async () => {
    const node = await startLoginNode();
    const browser = await launch();
    onTestFinished(async () => {
      await browser.close();
      await node.stop();
    });
    const { page } = await openPage(browser, `http://${node.running.addresses.http}`, {
      width: 1440,
      height: 1000,
    });
    const signIn = async (typed: string): Promise<void> => {
      await page.getByLabel('User').fill('root');
      await page.getByLabel('Password').fill(typed);
      await page.getByRole('button', { name: 'Sign in' }).click();
    };
    await signIn('wrong');
    await expectText(page, 'main form', /invalid user name or password/);
    await signIn(password);
    await expectText(page, '.live', /live from node 1/);
    const lab = page.getByRole('navigation').getByRole('link', { name: 'Lab' });
    const [tab] = await Promise.all([page.context().waitForEvent('page'), lab.click()]);
    await expectText(tab, '.story', 'The cluster is ready');
  });

  it('rejects bad tokens, and allows a user only what their roles permit', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'highwater-token-'));
    const tokens = join(folder, 'tokens');
    await writeFile(tokens, 's3cret anna read\nroot root admin\n');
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
    const form = page.locator('main form');
    await type('ы3скуе');
    expect(await form.textContent()).not.toMatch(/rejected/);
    await type('wrong');
    await form.getByText('The token was rejected.').waitFor();
    await type('s3cret');
    await expect
      .poll(() => page.locator('.live').textContent(), { timeout: 20_000 })
      .toBe('live from node 1');
    await page.goto(`${url}/#/topics`);
    await act(page, 'Create topic', { topic: 'wages' });
    await expectText(page, 'dialog .problem', /anna.*PERMISSION_DENIED/);
    const post = async (action: string, token: string) => {
      const headers = { authorization: `Bearer ${token}`, 'x-highwater-control': '1' };
      const body = 'topic=wages&partitions=2';
      return (await fetch(`${url}/api/actions/${action}`, { method: 'POST', headers, body }))
        .status;
    };
    for (const action of ['create-topic', 'produce']) expect(await post(action, 'root')).toBe(200);
    await page.goto(`${url}/#/records/wages`);
    await expectText(page, '.problem', /Cannot read.*PERMISSION_DENIED/);
  });
});

describe.skipIf(browserPath === undefined)('web console access page', () => {
  it('adds and removes ACLs, users and quotas', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using browser = await launch();
    const { page } = await openPage(browser, `http://${cluster.httpAddresses[0]}/#/access`, {
      width: 1440,
      height: 1000,
    });
    await expectText(page, '.problem', /Authentication is off/);
    await act(page, 'Add ACL', { principal: 'shop', resourceName: 'shop.*' });
    await act(page, 'Add user', { user: 'shop', password: 'secret' });
    await act(page, 'Add quota', { principal: '*', connections: '7' });
    await expectText(page, 'main', /User:shop.*topic shop\.\*.*SCRAM-SHA-512.*User:\*.*7/s);
    await act(page, 'Remove', {});
    await act(page, 'Delete', {});
    await act(page, 'Edit quota', { connections: '' });
    await expectText(page, 'main', /No ACLs yet.*No users yet.*No quotas yet/s);
  });
});

describe.skipIf(browserPath === undefined)('read-only web console', () => {
  it('disables its buttons and rejects changes', async () => {
    await using cluster = await startDevCluster({
      nodes: 1,
      settings: { 'console-read-only': 'true' },
    });
    await using browser = await launch();
    const url = `http://${cluster.httpAddresses[0]}`;
    const { page } = await openPage(browser, `${url}/#/topics`, { width: 1440, height: 1000 });
    await page.getByRole('button', { name: 'Create topic', disabled: true }).waitFor();
    const response = await fetch(`${url}/api/actions/create-topic`, {
      method: 'POST',
      headers: { 'x-highwater-control': '1' },
      body: 'topic=a&partitions=1',
    });
    expect(await response.text()).toMatch(/PERMISSION_DENIED.*console-read-only/);
  });
});

describe.skipIf(browserPath === undefined)('web console Host check', () => {
  it('shows the reason for a rejected feed request instead of "unreachable"', async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    const browser = await launch();
    const port = cluster.httpAddresses[0]?.split(':').at(-1) ?? '';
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
    await using cluster = await startDevCluster({ nodes: 1 });
    await using browser = await launch();
    const url = `${cluster.httpAddresses[0] ?? ''}/#/partition/orders%/0`;
    const { page } = await openPage(browser, url, { width: 1440, height: 1000 });
    await expect
      .poll(() => page.locator('.live').textContent(), { timeout: 5_000 })
      .toBe('live from node 1');
    expect(await page.locator('main').textContent()).toContain('Partition orders%/0 was not found');
  });
});
