import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { ProcessControl } from '../../../tools/dev/cluster-control.ts';
import { type ConsoleProxy, startConsoleProxy } from '../../../tools/dev/console-proxy.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';
import {
  browserPath,
  expectText,
  launch,
  openPage,
  saveScreenshot,
  scrollsHorizontally,
} from './open-browser.ts';

const timeoutMs = 40_000;
const desktop = { width: 1440, height: 1000 };
const phone = { width: 390, height: 844 };

describe.skipIf(browserPath === undefined)('web console of a three-process cluster', () => {
  let cluster: ProcessCluster;
  let front: ConsoleProxy;
  let browser: Browser;
  let client: Client;
  let isWriting = true;
  let writing: Promise<void>;

  beforeAll(async () => {
    cluster = await ProcessCluster.start({
      nodes: 3,
      network: 'local',
      settings: { 'session-ms': '1000' },
    });
    front = await startConsoleProxy(new ProcessControl(cluster.nodes, cluster.network), 0);
    client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({
      name: 'orders',
      partitions: 3,
      replicationFactor: 3,
      config: { 'replica.lag.time.max.ms': '1000' },
    });
    writing = write(client, () => isWriting);
    browser = await launch();
  }, 60_000);

  afterAll(async () => {
    isWriting = false;
    await browser?.close();
    await client?.close();
    await writing?.catch(() => undefined);
    await front?.close();
    await cluster?.stop();
  });

  it('shows nodes and live partition offsets without contacting other hosts', async () => {
    const { page, errors, hosts } = await openPage(browser, front.address, desktop);
    await page.locator('[data-partition="orders/2"]').waitFor();
    await expectText(page, '[data-node="1"] .pill', /active/);
    const end = await textOf(page, '[data-partition="orders/0"] .cell-number');
    await expectChange(page, '[data-partition="orders/0"] .cell-number', end);
    await saveScreenshot(page, 'overview-light');
    expect([...hosts]).toEqual([new URL(front.address).host]);
    expect(errors).toEqual([]);
    await page.close();
  });

  it('reads a record by offset from the leader and from a follower', async () => {
    const { offset } = await client
      .producer({ acks: 'all' })
      .send({ topic: 'orders', partition: 1, key: 'seen', value: 'a record to be seen' });
    const leader = await leaderOf(client, 1);
    const { page } = await openPage(browser, `${front.address}/#/records/orders/1`, desktop);
    for (const replica of ['', String((leader % 3) + 1)]) {
      await page.getByLabel('Start at').selectOption('offset');
      await page.locator('[name="offset"]').fill(String(offset));
      await page.getByLabel('Read from').selectOption(replica);
      const response = page.waitForResponse(new RegExp(`from=${offset}&${replica && 'replica'}`));
      await page.getByRole('button', { name: 'Go' }).click();
      expect((await response).status()).toBe(200);
      await expectText(page, `[data-offset="${offset}"]`, /seena record to be seen/);
    }
    await saveScreenshot(page, 'records');
    await page.close();
  });

  it('marks truncated and omitted headers', async () => {
    const headers = Array.from({ length: 23 }, (_, at) => {
      return [`h${at}`, at === 0 ? 'v'.repeat(3_000) : null] as const;
    });
    const { offset } = await client
      .producer()
      .send({ topic: 'orders', partition: 2, value: 'v', headers });
    const { page } = await openPage(
      browser,
      `${front.address}/#/records/orders/2?from=${offset}`,
      desktop,
    );
    await page.locator(`[data-offset="${offset}"]`).click();
    const expected = /v … 3000 bytes in totalh1null.*h19null… 23 headers in total$/;
    await expectText(page, `[data-offset="${offset}"]`, expected);
    await page.close();
  });

  it('reports an unknown topic or partition', async () => {
    const { page } = await openPage(browser, `${front.address}/#/records/odrers`, desktop);
    await expectText(page, 'main', 'Topic odrers was not found');
    await page.goto(`${front.address}/#/records/orders/9`);
    await expectText(page, '.problem', 'UNKNOWN_PARTITION');
    await page.close();
  });

  it('shows the ISR shrinking, with the event, when a follower is frozen', async () => {
    const leader = await leaderOf(client, 0);
    const follower = [1, 2, 3].find((node) => node !== leader) ?? 0;
    const { page } = await openPage(browser, front.address, desktop);
    await page.locator(`[data-node="${follower}"] [data-action="freeze"]`).click();
    await expectText(page, `[data-node="${follower}"] .pill`, /frozen/);
    await expectText(page, '[data-tile="under-replicated"] .tile-value', /[1-9]/);
    await expectText(page, '[data-partition="orders/0"] .cell-chips', new RegExp(`×${follower}`));
    await page.locator('[data-partition="orders/0"]').click();
    await expectText(page, `[data-replica="${follower}"]`, /out of sync/);
    await saveScreenshot(page, 'partition-isr-shrink', true);
    await expectText(
      page,
      '.events',
      /ISR shrank: orders\/0 node \d (was fenced|has fallen behind)/,
    );
    await page.goto(`${front.address}/#/`);
    await page.locator(`[data-node="${follower}"] [data-action="resume"]`).click();
    await expectText(page, '[data-tile="under-replicated"] .tile-value', /^0$/);
    await page.close();
  });

  it('shows the new leader and the election reason when the leader is killed', async () => {
    const { page } = await openPage(browser, front.address, { ...desktop, dark: true });
    const leader = await leaderOf(client, 0);
    await page.locator(`[data-node="${leader}"] [data-action="kill"]`).click();
    await expectText(page, `[data-node="${leader}"] .pill`, /killed/);
    expect(await page.locator(`[data-node="${leader}"]`).innerText()).not.toContain('standby');
    await expect
      .poll(() => textOf(page, '[data-partition="orders/0"] .cell-leader'), { timeout: timeoutMs })
      .toMatch(new RegExp(`^[^${leader}n] · epoch [2-9]`));
    await expectText(page, '.panel-events', /Leader elected: orders\/[\s\S]*the leader was lost/);
    await expectText(page, '[data-tile="under-replicated"] .tile-value', /3/);
    await expectText(page, '.live', new RegExp(`live from node [^${leader}]`));
    await saveScreenshot(page, 'failover-dark');
    await page.goto(`${front.address}/#/timeline`);
    await expectText(page, '.events', /Broker fenced: broker/);
    await saveScreenshot(page, 'timeline-dark');
    await page.goto(`${front.address}/#/`);
    await page.locator(`[data-node="${leader}"] [data-action="restart"]`).click();
    await expectText(page, '[data-tile="under-replicated"] .tile-value', /^0$/);
    await page.close();
  });

  it('can be operated with only the keyboard', async () => {
    const { page } = await openPage(browser, front.address, desktop);
    await page.locator('[data-node="3"] [data-action="freeze"]').waitFor();
    await tabTo(page, '[data-node="3"] [data-action="freeze"]');
    await page.keyboard.press('Enter');
    await expectText(page, '[data-node="3"] .pill', /frozen/);
    await tabTo(page, '[data-node="3"] [data-action="resume"]');
    await page.keyboard.press('Space');
    await expectText(page, '[data-node="3"] .pill', /^(?!.*frozen)/);
    await tabTo(page, '[data-partition="orders/0"] a');
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('Enter');
    await expectText(page, 'h1', /orders\/1/);
    await page.close();
  });

  it('fits a phone screen without horizontal scrolling', async () => {
    const { page } = await openPage(browser, front.address, phone);
    await page.locator('[data-partition="orders/2"]').waitFor();
    for (const hash of [
      '#/',
      '#/partition/orders/0',
      '#/records/orders/0',
      '#/topics',
      '#/brokers',
      '#/groups',
      '#/timeline',
    ]) {
      await page.goto(`${front.address}/${hash}`);
      await page.locator('main h1').waitFor({ state: 'attached' });
      expect(await scrollsHorizontally(page), hash).toBe(false);
      await saveScreenshot(page, `phone${hash.replaceAll(/[#/]+/g, '-')}`, true);
    }
    await page.close();
  });

  it('renders only the visible rows of a thousand partitions', async () => {
    await client.admin.createTopic({ name: 'many', partitions: 1_000, replicationFactor: 3 });
    const { page } = await openPage(browser, front.address, desktop);
    await expectText(page, 'main h2', /1,003 partitions/);
    expect(await page.locator('.row').count()).toBeLessThan(60);
    await page.locator('#filter').fill('many/777');
    await expectText(page, '.rows', /many\/777/);
    await page.locator('#filter').fill('');
    await page.evaluate('document.querySelector(".scroller").scrollTop = 1e9');
    await page.locator('[data-partition="orders/2"]').waitFor();
    await saveScreenshot(page, 'thousand-partitions');
    await page.close();
  });

  it('rejects cross-origin fault injection requests', async () => {
    const action = `${front.address}/api/controls/1/kill`;
    const foreign = { 'x-highwater-control': '1', origin: 'http://elsewhere.test' };
    expect((await fetch(action, { method: 'POST' })).status).toBe(403);
    expect((await fetch(action, { method: 'POST', headers: foreign })).status).toBe(403);
    expect(cluster.node(1).isRunning).toBe(true);
  });
});

async function write(client: Client, shouldContinue: () => boolean): Promise<void> {
  const producer = client.producer({ acks: 'all' });
  for (let count = 0; shouldContinue(); count++) {
    const partition = count % 3;
    producer
      .send({ topic: 'orders', partition, key: String(count), value: `order ${count}` })
      .catch(() => undefined);
    await new Promise((next) => setTimeout(next, 10));
  }
}

async function leaderOf(client: Client, partition: number): Promise<number> {
  const { partitions } = await client.admin.describeTopic('orders');
  return partitions[partition]?.leader ?? 0;
}

async function textOf(page: Page, selector: string): Promise<string> {
  return (await page.locator(selector).first().textContent()) ?? '';
}

async function expectChange(page: Page, selector: string, from: string): Promise<void> {
  await expect.poll(() => textOf(page, selector), { timeout: timeoutMs }).not.toBe(from);
}

/** Presses Tab until the element has the focus. */
async function tabTo(page: Page, selector: string): Promise<void> {
  await page.locator(selector).waitFor();
  for (let presses = 0; presses < 80; presses++) {
    const isThere = (await page.locator(`${selector}:focus`).count()) > 0;
    if (isThere) return;
    await page.keyboard.press('Tab');
  }
  throw new Error(`${selector} is not reached with the Tab key`);
}
