/** The Lessons page of `highwater dev`, and the replay that `highwater demo --record` saves. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Browser, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../client/index.ts';
import type { Fact } from '../../../tools/console/lesson-messages.ts';
import type { ControlsResponse, RecordsResponse } from '../../../tools/console/messages.ts';
import { reportPage } from '../../../tools/demo/lessons/harness/report.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { processesUsing, type RunningDev, startCommand, startDev } from './dev-process.ts';
import {
  lostRecords,
  rawNarration,
  runLesson,
  type Step,
  stepThrough,
  waitForEnd,
} from './lesson-page.ts';
import {
  browserPath,
  expectText,
  launch,
  openPage,
  press,
  saveScreenshot,
  scrollsHorizontally,
} from './open-browser.ts';

const desktop = { width: 1440, height: 1000 };

/** Returns the first step with this text. Every step must be a plain sentence. */
function stepWith(steps: readonly Step[], text: RegExp): Step {
  for (const step of steps) expect(step.text).not.toMatch(rawNarration);
  const found = steps.find((step) => text.test(step.text));
  if (found === undefined)
    throw new Error(`no step matches ${text}:\n${steps.map((step) => step.text).join('\n')}`);
  return found;
}

describe.skipIf(browserPath === undefined)(
  'lessons in the web console',
  { timeout: 200_000 },
  () => {
    let directory: Awaited<ReturnType<typeof scratch>>;
    let dev: RunningDev;
    let browser: Browser;

    beforeAll(async () => {
      directory = await scratch();
      [dev, browser] = await Promise.all([
        startDev(directory.root, ['--nodes', '1', '--data', 'data']),
        launch(),
      ]);
    });

    afterAll(async () => {
      await browser?.close();
      await dev?.interrupt();
      await directory.dispose();
    });

    async function open(url = dev.consoleUrl, dark = false): Promise<Page> {
      const { page, errors } = await openPage(browser, url, { ...desktop, dark });
      onTestFinished(async () => {
        await page.close();
        expect(errors).toEqual([]);
      });
      return page;
    }

    async function expectNothingLeft(): Promise<void> {
      expect(processesUsing(directory.root)).toEqual([]);
      expect(await readdir(directory.root)).toEqual(['data']);
    }

    it('links to the lab, which runs when a node serves it', async () => {
      const page = await open();
      const link = page.getByRole('navigation').getByRole('link', { name: 'Lab' });
      await page.goto(new URL((await link.getAttribute('href')) ?? '', dev.consoleUrl).href);
      await expectText(page, '.story', 'The cluster is ready');
    });

    it('replays a failover from the fault to the new epoch, and accounts for its time', async () => {
      const page = await open();
      expect(await runLesson(page, 'failover')).toBe('holds');
      const steps = await stepThrough(page);
      const killed = /Node (\d) is killed/.exec(stepWith(steps, /is killed/).text)?.[1];
      expect(stepWith(steps, /is killed/).picture).toMatch(
        `leader ${killed} · epoch 1 ISR: nodes 1, 2, 3`,
      );
      await expectText(page, '.network', /Node 1.*Node 2.*Node 3/);
      expect(stepWith(steps, /fences it/).picture).toMatch('no leader · epoch 2');
      expect(stepWith(steps, /is elected/).picture).toMatch(
        /wins\. Its log is.*(Node \d 1 [\d,]+ (★ elected|–|late, not counted) ?){2}/,
      );
      expect(Object.values(steps.at(-1)?.epochs ?? {})).toEqual(['1,2', '1,2', '1,2']);
      // At acks=all, no picture may show an acknowledgement that the leader had not committed.
      for (const { picture } of steps) {
        const numbers = (pattern: RegExp) =>
          [...picture.matchAll(pattern)].map(([, text = '']) => Number(text.replace(',', '')));
        expect(Math.max(...numbers(/watermark ([\d,]+)/g)), picture).toBeGreaterThanOrEqual(
          numbers(/([\d,]+) acked/g)[0] ?? 0,
        );
      }
      expect(steps.flatMap(({ lost }) => lost)).toEqual([]);
      expect(await lostRecords(page)).toEqual([]);
      await expectText(page, '.phases', /Detecting.*Collecting.*Electing.*Taking over.*Retrying/);
      await page.getByRole('button', { name: /s Detecting the failure$/ }).click();
      await expectText(page, '.picture', 'no leader');
      await page
        .getByRole('img', { name: /^Producer latency.*node \d killed; node \d elected/ })
        .waitFor();
      await saveScreenshot(page, 'lesson-failover', true);

      await page.getByRole('slider').press('End');
      await press(page, 'Replay');
      await expectText(page, '.player', /Pause.*Step 2 of/);
      await page.getByRole('button', { name: 'is elected' }).dispatchEvent('click');
      await page.evaluate(
        'new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))',
      );
      await expectText(page, '.player-toggle', 'Play');
      await expectText(page, '.story [aria-current]', 'is elected');
      await page.setViewportSize({ width: 390, height: 844 });
      await expect.poll(() => scrollsHorizontally(page)).toBe(false);
      await saveScreenshot(page, 'lesson-phone', true);
    });

    it('replays the ISR shrinking, and compares two minimum ISRs side by side', async () => {
      const page = await open(dev.consoleUrl, true);
      expect(await runLesson(page, 'isr')).toBe('holds');
      const steps = await stepThrough(page);
      expect(stepWith(steps, /shrinks to nodes.*records and .* behind/).picture).toMatch(
        /ISR: nodes \d, \d .*throttled out of sync/,
      );
      expect(stepWith(steps, /is refused/).picture).toMatch(
        /ISR: node \d · 1 replica, minimum 2.*eligible, out of sync/,
      );
      expect(steps.at(-1)?.picture).toMatch('ISR: nodes 1, 2, 3');
      expect(await lostRecords(page)).toEqual([]);

      await page.getByLabel('Min ISR').selectOption('1');
      await press(page, 'Run and compare');
      await page
        .getByRole('region', { name: 'What is happening' })
        .getByText('is throttled')
        .first()
        .waitFor({ timeout: 60_000 });
      await saveScreenshot(page, 'lesson-live-dark');
      await waitForEnd(page);
      await expectText(page, '[aria-label="min-isr=2"]', /only the leaderrefused.*The claim holds/);
      await expectText(
        page,
        '[aria-label="min-isr=1"]',
        /only the leaderaccepted.*The claim holds/,
      );
      await expectText(page, '[aria-label="Runs"]', 'Every run has max-lag-ms=1000.');
      await saveScreenshot(page, 'lesson-comparison-dark', true);
    });

    it('shows which records a crash lost, from the election that lost them', async () => {
      const page = await open();
      expect(await runLesson(page, 'async-loss')).toBe('holds');
      const steps = await stepThrough(page);
      expect(stepWith(steps, /is killed/).lost).toEqual([]);
      expect(stepWith(steps, /Every replica is read back/)).toMatchObject({
        lost: ['orders/0 at 1'],
        picture: expect.stringContaining('truncated at 1') as string,
        epochs: { 'orders/0 on 1': '1', 'orders/1 on 1': '1,2', 'orders/2 on 1': '1,2' },
      });
      expect(stepWith(steps, /unclean: the winner/).lost).toEqual(['payments/0 at 1']);
      expect(await lostRecords(page)).toEqual([
        'orders/0 1 1 leader alone',
        'payments/0 1 1 semi-sync on two',
      ]);
      await page.getByRole('button', { name: 'Every replica is read back' }).click();
      await saveScreenshot(page, 'lesson-async-loss', true);
    });

    it('shows two nodes that believe they lead, and the truncation that follows', async () => {
      const page = await open(dev.consoleUrl, true);
      expect(await runLesson(page, 'split-brain')).toBe('holds');
      const steps = await stepThrough(page);
      expect(stepWith(steps, /both believe/).picture).toMatch('isolated still believes it leads');
      expect(stepWith(steps, /truncates .* removing 2 records/).picture).toMatch('truncated at 1');
      expect(steps.at(-1)?.lost).toEqual(['orders/0 at 1']);
      expect(await lostRecords(page)).toEqual(['orders/0 1 1 leader probe 00000000 leader']);
      await page.getByRole('navigation').getByRole('link', { name: 'Lessons' }).click();
      await expectText(page, '[data-lesson="split-brain"]', 'claim holds');
      await saveScreenshot(page, 'lessons-dark');
    });

    it('records a file whose lost records are exactly the acknowledged ones that the log lacks', async () => {
      const { root, dispose } = await scratch();
      const demo = await startCommand(
        root,
        ['demo', 'split-brain', '--record', 'replay.html', '--stay'],
        'still running',
      );
      onTestFinished(() => demo.interrupt().then(dispose));
      const url = /http:\S+/.exec(demo.output)?.[0] ?? '';
      const log = (await (
        await fetch(`${url}/api/records?topic=orders&partition=0&from=0`)
      ).json()) as RecordsResponse;
      const stored = log.records.map(({ value }) => value?.shown);
      const controls = (await (await fetch(`${url}/api/controls`)).json()) as ControlsResponse;
      expect(controls.nodes.map(({ actions }) => actions)).toEqual([[], [], [], []]);
      const acknowledged = ['probe 00000000 all', 'probe 00000000 leader', 'probe 00000001 all'];

      const { page, errors, hosts } = await openPage(
        browser,
        pathToFileURL(join(root, 'replay.html')).href,
        desktop,
      );
      expect((await stepThrough(page)).at(-1)?.picture).toMatch(
        `${acknowledged.length} acked Acked in epoch 1 1 lost`,
      );
      expect(await page.locator('.lost-records code').allTextContents()).toEqual(
        acknowledged.filter((value) => !stored.includes(value)),
      );
      expect({ errors, hosts: [...hosts] }).toEqual({ errors: [], hosts: [''] });
      await page.close();
    });

    it('does not present a failover that lost records as a success', async () => {
      const page = await open();
      await startOverHttp('failover&acks=leader&failure=isolation');
      await page.goto(`${dev.consoleUrl}/#/lessons/failover`);
      await page.getByRole('button', { name: 'Cancel' }).waitFor();
      await waitForEnd(page);
      await saveScreenshot(page, 'lesson-loss-comparison', true);
      await press(page, 'acks=leader, failure=isolation');
      await expectText(page, '.verdict-warn', /This failover lost [\d,]+ records/);
      await expectText(page, '.tile-bad', /^Lost[1-9]/);
      await expectText(page, '.lost-ranges', /[\d,]+ to [\d,]+/);
      await page.getByRole('button', { name: 'the old leader kept acknowledging' }).click();
      await saveScreenshot(page, 'lesson-loss', true);
      await page.emulateMedia({ colorScheme: 'dark' });
      await saveScreenshot(page, 'lesson-loss-dark', true);
    });

    it('draws the charts of a run whose first chapter has only just begun', async () => {
      const facts: Fact[] = [
        { kind: 'plot', atMs: 900, title: 'Latency', unit: 'ms' },
        { kind: 'narration', atMs: 3_000, style: 'chapter', text: 'It begins.' },
      ];
      const lesson = { name: 'short', title: 'Short', summary: 'Nothing has happened yet.' };
      const page = await open('about:blank');
      await page.setContent(reportPage({ lesson, runs: [{ choices: {}, facts }] }));
      await page.locator('.chart canvas').waitFor();
    });

    it('keeps a finished run when its repetition is cancelled', async () => {
      const page = await open(`${dev.consoleUrl}/#/lessons/split-brain`);
      await press(page, 'Run again');
      await press(page, 'Cancel');
      await waitForEnd(page);
      await press(page, 'Previous run');
      await expectText(page, '.verdict', 'The claim holds.');
    });

    it('runs one lesson at a time, and leaves nothing behind when it is cancelled', async () => {
      const page = await open(`${dev.consoleUrl}/#/lessons/failover`);
      await page.getByRole('combobox', { name: 'Failure' }).selectOption('freeze');
      await page.getByLabel('Session timeout').selectOption('5000');
      await page.getByRole('button', { name: /^Run/ }).click();
      await page.getByText('is frozen with SIGSTOP').waitFor({ timeout: 60_000 });
      expect(processesUsing(directory.root)).toHaveLength(3);
      const second = await startOverHttp('isr');
      expect(await second.json()).toMatchObject({
        message: expect.stringContaining('"failover" is still running') as string,
      });
      await press(page, 'Cancel');
      await waitForEnd(page);
      await expectText(page, '.verdict', 'The lesson was cancelled.');
      await expectNothingLeft();
    });

    it("accepts only its own page's requests, and leaves the user's cluster without topics", async () => {
      expect((await startOverHttp('isr', { origin: 'http://elsewhere.test' })).status).toBe(403);
      expect(
        (await fetch(`${dev.consoleUrl}/api/lessons/start?lesson=isr`, { method: 'POST' })).status,
      ).toBe(403);
      expect((await fetch(`${dev.consoleUrl}/api/lessons/start?lesson=isr`)).status).toBe(400);
      expect((await startOverHttp('isr&min-isr=9')).status).toBe(400);
      await using client = await connect({ brokers: dev.brokers });
      expect(await client.admin.listTopics()).toEqual([]);
      await expectNothingLeft();
    });

    it('leaves nothing behind on Ctrl-C while a lesson is starting', async () => {
      expect((await startOverHttp('isr')).status).toBe(200);
      await expect.poll(() => processesUsing(directory.root)).toHaveLength(4);
      expect(await dev.interrupt()).toBe(0);
      await expectNothingLeft();
    });

    function startOverHttp(query: string, headers: Record<string, string> = {}): Promise<Response> {
      return fetch(`${dev.consoleUrl}/api/lessons/start?lesson=${query}`, {
        method: 'POST',
        headers: { 'x-highwater-control': '1', ...headers },
      });
    }
  },
);
