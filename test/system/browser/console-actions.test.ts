import { readFile } from 'node:fs/promises';
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { InProcessControl } from '../../../tools/dev/cluster-control.ts';
import { type ConsoleProxy, startConsoleProxy } from '../../../tools/dev/console-proxy.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import type { InProcessCluster } from '../../../tools/testing/in-process-cluster.ts';
import { nextRecord } from '../../client/support/records.ts';
import { killLeader, recover, startTraffic } from './demo-buttons.ts';
import {
  act,
  browserPath,
  expectText,
  launch,
  openPage,
  press,
  saveScreenshot,
} from './open-browser.ts';

describe.skipIf(browserPath === undefined)('web console actions', () => {
  let cluster: InProcessCluster;
  let proxy: ConsoleProxy;
  let client: Client;
  let browser: Browser;

  beforeAll(async () => {
    [cluster, browser] = await Promise.all([startDevCluster({ nodes: 3 }), launch()]);
    proxy = await startConsoleProxy(new InProcessControl(cluster), 0, { brokers: cluster.brokers });
    client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 'orders', partitions: 3 });
    const producer = client.producer();
    await Promise.all(
      Array.from({ length: 90 }, (_, at) =>
        producer.send({
          topic: 'orders',
          partition: at % 3,
          key: `k${at}`,
          value: `order ${at}`,
          timestamp: startMs + at,
        }),
      ),
    );
  });

  afterAll(async () => {
    await browser?.close();
    await client?.close();
    await proxy?.close();
    await cluster?.[Symbol.asyncDispose]();
  });

  const startMs = Date.now() - 60_000;

  async function open(route: string) {
    const { page, errors } = await openPage(browser, `${proxy.address}/#/${route}`, {
      width: 1440,
      height: 1000,
    });
    onTestFinished(async () => {
      await page.close();
      expect(errors).toEqual([]);
    });
    return page;
  }

  it('lists transactions, and aborts an open one', async () => {
    await client.admin.createTopic({ name: 'ledger', partitions: 1 });
    onTestFinished(() => client.admin.deleteTopic('ledger'));
    const page = await open('transactions');
    const stuck = client.producer({ transactionalId: 'bank/teller' }).transaction(async (tx) => {
      await tx.send({ topic: 'ledger', value: '10' });
      await page.getByRole('link', { name: 'bank/teller' }).click();
      await expectText(page, 'main', /open.*Participants.*ledger\/0/);
      await act(page, 'Abort transaction');
      // The commit that follows must not overtake the abort.
      await page.locator('dialog').waitFor({ state: 'hidden' });
    });
    await expect(stuck).rejects.toMatchObject({ code: 'TRANSACTION_ABORTED' });
    await expectText(page, 'main', 'No partition or group is waiting');
  });

  it('lists locks, and releases one to its waiter', async () => {
    await using holder = await client.lock('jobs/indexer', { value: 'blue' });
    const waiter = client.lock(holder.name, { value: 'green' });
    const page = await open('locks');
    await page.getByRole('link', { name: holder.name }).click();
    await expectText(page, 'main', /blue.*Waiters.*green/);
    await act(page, 'Release lock', {});
    await using next = await waiter;
    await expectText(page, 'main', `Holder of token ${next.token}`);
  });

  it('creates, writes to, changes and deletes a topic', async () => {
    const page = await open('topics');
    await expectText(page, '[data-row="orders"]', /in sync3390[\d.]+ kB/);
    await act(page, 'Create topic', {
      topic: 'notes',
      settings: 'retention.ms=7200000\npreallocate=true',
    });
    await page.getByRole('link', { name: 'notes' }).click();
    await act(page, 'Produce record', { key: 'greeting', value: 'hello', headers: 'a=b' });
    await expectText(page, '.records', 'greetinghello');
    await act(page, 'Add partitions', { partitions: '2' });
    await expectText(page, '[data-tile="partitions"]', '2');
    await page.getByRole('link', { name: 'Settings' }).click();
    await expectText(page, '[data-row="retention.ms"]', '7200000');
    await expectText(page, '[data-row="preallocate"]', 'not applied');
    await page.getByLabel('Filter settings').fill('segment.ms');
    await act(page, 'Edit', { value: 'soon' });
    await expectText(page, 'dialog .problem', /segment\.ms.*INVALID/);
    await press(page, 'Cancel');
    await act(page, 'Edit', { value: '60000' });
    await expectText(page, '[data-row="segment.ms"]', '60000custom');
    await act(page, 'Delete topic', { confirmation: 'orders' });
    await expectText(page, 'dialog .problem', 'Type "notes"');
    await press(page, 'Cancel');
    await act(page, 'Delete topic', { confirmation: 'notes' });
    await expectText(page, 'main h2', '1 topic');
  });

  it('pages through all partitions in time order without skipping a record', async () => {
    const page = await open(`records/orders?from=@${startMs + 10}`);
    const keys = () => page.locator('.record td:nth-child(4)').allTextContents();
    await expectText(page, '#scan-status', '50 records, more available');
    const first = await keys();
    await press(page, 'Next');
    await expectText(page, '#scan-status', '30 records, end reached');
    expect([...first, ...(await keys())]).toEqual(
      Array.from({ length: 80 }, (_, at) => `k${at + 10}`),
    );
  });

  it('cancels and continues a search, and tails new matches', async () => {
    const page = await open('records/orders');
    await expectText(page, '.record', /^29.*order 89/);
    // Hold the requests, so that the search is still running when it is cancelled.
    await page.route('**/api/records?*', () => undefined);
    await page.getByLabel('Text').fill('order 7');
    await press(page, 'Go');
    await expectText(page, '#scan-status', /0 matches.*reading/);
    await press(page, 'Cancel');
    await page.unrouteAll();
    await press(page, 'Continue search');
    await expectText(page, '#scan-status', /^11 matches, 90 searched.*newest first/);
    await press(page, 'Live tail');
    await client.producer().send({ topic: 'orders', partition: 2, value: 'order 700' });
    await expectText(page, '.records', 'order 700');
  });

  it('finds the latest records of one key among a million, newest first', async () => {
    await client.admin.createTopic({ name: 'users', partitions: 3 });
    onTestFinished(() => client.admin.deleteTopic('users'));
    const producer = client.producer();
    const writer = producer.writer();
    for (let version = 0; version < 60; version++)
      await writer.write({ topic: 'users', key: 'user-1', value: JSON.stringify({ version }) });
    for (let at = 0; at < 1_000_000; at++)
      await writer.write({
        topic: 'users',
        key: `user-${10 + (at % 50_000)}`,
        value: `{"version":${at}}`,
      });
    await writer.flush();
    await producer.send({ topic: 'users', key: 'user-1', value: '{"version":60}' });
    const page = await open('records/users');
    const values = () => page.locator('.record td:nth-child(5)').allTextContents();
    const versions = (count: number) =>
      Array.from({ length: count }, (_, at) => `{"version":${60 - at}}`);
    await page.getByLabel('Key').fill('user-1');
    await press(page, 'Go');
    await page.getByRole('button', { name: 'Continue search' }).waitFor({ timeout: 60_000 });
    expect(await values()).toEqual(versions(50));
    await press(page, 'Continue search');
    await expectText(page, '#scan-status', /^61 matches.*newest first/);
    expect(await values()).toEqual(versions(61));
    expect(page.url()).toContain('key=user-1');
    await saveScreenshot(page, 'record-search');
  }, 120_000);

  it('keeps a filter in the URL, and points at a mistake in it', async () => {
    const page = await open(
      `records/orders?where=${encodeURIComponent('key contains k8 and value > "order 87"')}`,
    );
    await expectText(page, '#scan-status', /^2 matches.*newest first/);
    await page.getByLabel('Filter').fill('value.total => 5');
    await press(page, 'Go');
    await expectText(page, '#filter-mistake', /character 13: expected one of/);
    await expectText(page, 'mark', '=>');
    await saveScreenshot(page, 'filter-mistake');
  });

  it('shows the lag of a group that failed on its first record', async () => {
    const consumer = client.consumer({ group: 'crashed', topics: ['orders'], from: 'earliest' });
    await expect(consumer.run(() => Promise.reject(new Error('bug')))).rejects.toThrow('bug');
    await consumer.close();
    onTestFinished(() => client.groups.delete('crashed'));
    await expectText(await open('groups'), '[data-row="crashed"]', /9\d records behind/);
  });

  it('shows a hostile record as text, folds its JSON and downloads it unchanged', async () => {
    const markup = '<img src=x onerror=alert(1)><script>alert(2)</script>';
    const value = `{"id":9007199254740993,"${markup}":{"inner":{"secret":"${markup}"}},"pad":"${'x'.repeat(3_000)}"}`;
    await client.admin.createTopic({ name: 'hostile' });
    await client
      .producer()
      .send({ topic: 'hostile', key: markup, value, headers: { [markup]: markup } });
    const page = await open('records/hostile');
    await page.locator('.record').click();
    await press(page, 'Show full value');
    await expectText(page, '.value', /id: 9007199254740993(?!.*secret)/);
    await page.getByRole('button', { name: 'inner' }).click();
    await expectText(page, '.value', `secret: "${markup}"`);
    expect(await page.locator('main img, main script').count()).toBe(0);
    const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Download')]);
    expect(await readFile(await download.path(), 'utf8')).toBe(value);
  });

  it('sends a dead letter back to the consumer that rejected it', async () => {
    for (const name of ['jobs', 'jobs-dead']) await client.admin.createTopic({ name });
    await client.producer().send({ topic: 'jobs', value: 'job', headers: { kept: 'yes' } });
    await using consumer = client.consumer({ group: 'worker', topics: ['jobs'], from: 'earliest' });
    const handled: string[] = [];
    void consumer.run(
      (record) => {
        if (record.offset === 0n) throw new Error('not now');
        handled.push(record.text(), ...record.headers.map(({ key }) => key));
      },
      { deadLetter: { topic: 'jobs-dead' } },
    );
    const page = await open('records/jobs-dead?tail=1');
    await page.locator('.record').click();
    await act(page, 'Send back to source');
    await expect
      .poll(() => handled)
      .toEqual(['job', 'highwater.redrive.group', 'highwater.redrive.origin', 'kept']);
  });

  it("previews and resets a group's offsets, and deletes the group", async () => {
    await client.groups.reset('audit', { topic: 'orders', to: 'latest' });
    const committed = async () =>
      (await client.groups.describe('audit')).partitions[0]?.committedOffset;
    const page = await open('groups?filter=aud');
    await page.getByRole('link', { name: 'audit' }).click();
    await act(page, 'Reset offsets');
    await expectText(page, 'dialog [data-row="0"] td', '0\n30\n0');
    expect(await committed()).toBe(30n);
    await press(page, 'Apply reset');
    await expect.poll(committed).toBe(0n);
    await act(page, 'Delete group');
    await expectText(page, '.notice', 'Deleted group audit');
    await expect(committed()).rejects.toMatchObject({ code: 'UNKNOWN_GROUP' });
    await page.getByRole('link', { name: 'Topics' }).click();
    await expectText(page, '.data', /^(?!.*__groups).*orders/);
    await page.getByLabel('Show internal topics').check();
    await expectText(page, '.data', '__groups');
  });

  it("counts a queue's jobs, and redrives its dead letters", async () => {
    for (const name of ['emails', 'emails-dead'])
      await client.admin.createTopic({ name, partitions: 1 });
    await client.admin.createQueue({ name: 'mail', topics: ['emails'], deadLetter: 'emails-dead' });
    await client.producer().sendBatch([
      { topic: 'emails', value: 'later', deliverAt: Date.now() + 3_600_000 },
      { topic: 'emails', value: 'bounced' },
    ]);
    for await (const job of client.queue('mail')) {
      await job.reject('no such address');
      break;
    }
    await nextRecord(client.reader({ topic: 'emails-dead', from: 'earliest' }));
    const page = await open('queues');
    await page.getByRole('link', { name: 'mail' }).click();
    await expectText(page, '.tiles', /Ready0.*In flight0.*Delayed1.*Dead1.*Oldest\d/);
    await act(page, 'Redrive dead letters');
    await expectText(page, '.notice', 'Sent 1 dead letter back to mail.');
    await expectText(page, '[data-tile="ready"] .tile-value', /^[1-9]/);
  });

  it('pauses a queue, limits its rate, and retries and cancels single jobs', async () => {
    for (const name of ['texts', 'texts-dead'])
      await client.admin.createTopic({ name, partitions: 1 });
    await client.admin.createQueue({ name: 'sms', topics: ['texts'], deadLetter: 'texts-dead' });
    const later = { topic: 'texts', value: 'later', deliverAt: Date.now() + 3_600_000 };
    await client
      .producer()
      .sendBatch([
        { topic: 'texts', key: 'ann', value: '{"text":"<b>Hello</b>"}' },
        ...Array.from({ length: 21 }, () => later),
      ]);
    const page = await open('queues/sms');
    await page.locator('[aria-pressed]', { hasText: 'Waiting' }).click();
    await expectText(page, '[data-row="texts/0@0"]', 'ann');
    await page.locator('[aria-pressed]', { hasText: 'Running' }).click();
    for await (const job of client.queue('sms')) {
      await expectText(page, '[data-row="texts/0@0"]', '<b>Hello</b>');
      await job.reject(new Error('no such number'));
      break;
    }
    await act(page, 'Pause');
    await expectText(page, '.page-head .pill', 'paused');
    await act(page, 'Limit rate', { limit: '50' });
    await expectText(page, 'main', '50 per 1');

    await page.locator('[aria-pressed]', { hasText: 'Delayed' }).click();
    await press(page, 'Next');
    await expectText(page, '[data-row="texts/0@21"]', 'later');
    await act(page, 'Cancel job');
    await expectText(page, '[data-tile="delayed"] .tile-value', '20');

    await page.locator('[aria-pressed]', { hasText: 'Dead' }).click();
    await expectText(page, '[data-row="texts-dead/0@0"]', 'no such number');
    await act(page, 'Run now');
    await expectText(page, 'main', 'There are no dead jobs.');
    await act(page, 'Resume');
    await expectText(page, '.notice', 'Resumed sms.');
  });

  it('lists a schedule, and shows when no instance runs it', async () => {
    await client.admin.createTopic({ name: 'reports', partitions: 1 });
    const options = { cron: '@yearly', timeZone: 'Asia/Tokyo', topic: 'reports', value: 'x' };
    const schedule = await client.schedule('annual', options);
    const page = await open('schedules');
    await expectText(page, 'main', /annual.*@yearly.*Asia\/Tokyo.*reports–.*1 instance/);
    await schedule.close();
    await expectText(page, 'main', 'stopped');
  });

  it("shows a broker's disk and settings, and drains it", async () => {
    const page = await open('brokers/3');
    await expectText(page, '[data-tile="free-disk"]', /\d [MG]B/);
    await expectText(page, '[data-row="node-id"] code', '3');
    await act(page, 'Drain');
    await expectText(page, '.page-head .pill', 'drained');
    await act(page, 'Return to service');
    await expectText(page, '.page-head .pill', 'active');
  });

  it('shows the round trips between nodes', async () => {
    const page = await open('brokers');
    await expectText(page, '[data-row="from-2"]', /^Node 2[\d.]+ m?s–[\d.]+ m?s$/);
  });

  it('shows the progress of a reassignment', async () => {
    await client.admin.createTopic({ name: 'moving', assignment: [[1]] });
    await client.producer().send({ topic: 'moving', value: 'v' });
    const page = await open('brokers');
    await using direct = await connect({ brokers: cluster.brokers.slice(0, 1) });
    const target = (await direct.admin.describeCluster()).controller === 3 ? 2 : 3;
    cluster.pause(target);
    onTestFinished(() => cluster.resume(target));
    await direct.admin.reassignPartition({ topic: 'moving', partition: 0 }, [1, target]);
    await expectText(page, '[data-row="moving/0"]', `1, ${target} 0 %`);
  });

  it('runs sample traffic through an ISR shrink and a failover without loss', async () => {
    await expect
      .poll(async () => (await client.admin.describeCluster()).underReplicatedPartitions)
      .toBe(0);
    const page = await open('?filter=sample');
    const row = '[data-partition="sample-orders/0"]';
    await press(page, 'Start sample traffic');
    await expectText(page, '[data-tile="acknowledged"] .tile-value', /[1-9]/);
    await press(page, 'Shrink the ISR');
    await expectText(page, `${row} .cell-chips`, '×');
    await press(page, 'Recover all nodes');
    await expectText(page, `${row} .cell-chips`, /^[★\d]{4}$/);
    await press(page, 'Kill the leader');
    await expectText(page, `${row} .cell-chips`, /×.*★|★.*×/);
    await page.goto(`${proxy.address}/#/groups/sample-billing`);
    await expectText(page, '[aria-label="Members"]', 'sample-trafficnative127.0.0.1');
    await page.goBack();
    await client.admin.createQueue({ name: 'packing', topics: ['sample-orders'] });
    await page.goto(`${proxy.address}/#/topics/sample-orders/consumers`);
    await expectText(page, '[aria-label="Consumer groups"]', 'sample-billing');
    await expectText(page, '[aria-label="Queues"] tbody', /^packing[^a-z]*([\d.]+ m?s)?$/);
    await page.goto(`${proxy.address}/#/`);
    await press(page, 'Stop traffic');
    await expectText(page, '[data-tile="lost"] .tile-value', /^0$/);
  });

  it('shows the loss at acks=leader when a leader is killed with records in flight', async () => {
    const page = await open('');
    await startTraffic(page, 'leader');
    await recover(page);
    await killLeader(page, 'Kill with records in flight', /That lost \d+ acknowledged records/);
    await expectText(page, '[data-tile="lost"] .tile-value', /^[1-9]/);
  });
});
