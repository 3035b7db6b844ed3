/** What a new user tries first, in full and repeated: the README, its buttons and every lesson. */
import type { Browser } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { lessons } from '../../../tools/demo/lessons/lesson-table.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { killLeader, recover, shrinkIsr, startTraffic } from '../browser/demo-buttons.ts';
import { startDev } from '../browser/dev-process.ts';
import {
  followReadme,
  runSections,
  startArguments,
  startsOwnCluster,
} from '../browser/follow-readme.ts';
import { rawNarration, runLesson, stepThrough } from '../browser/lesson-page.ts';
import { browserPath, launch, openPage, saveScreenshot } from '../browser/open-browser.ts';

describe.skipIf(browserPath === undefined)("a new user's first steps", () => {
  let browser: Browser;

  beforeAll(async () => {
    browser = await launch();
  });

  afterAll(() => browser?.close());

  async function openConsole() {
    const { root, dispose } = await scratch();
    const dev = await startDev(root, startArguments());
    onTestFinished(() => dev.interrupt().then(dispose));
    return openPage(browser, dev.consoleUrl, { width: 1440, height: 1000 });
  }

  it('runs every command of the README with a node down, twice over', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    await followReadme(browser, root, () => false);
    await followReadme(browser, root, () => false);
  });

  it('runs the commands and the snippet of the README whichever node is down', async () => {
    const { root, dispose } = await scratch();
    const dev = await startDev(root, startArguments());
    onTestFinished(() => dev.interrupt().then(dispose));
    const control = (path: string) =>
      fetch(`${dev.consoleUrl}/api/controls/${path}`, {
        method: 'POST',
        headers: { 'x-highwater-control': '1' },
      });
    for (const node of [1, 2, 3]) {
      expect((await control(`${node}/kill`)).status).toBe(200);
      await runSections(dev, root, startsOwnCluster);
      expect((await control(`${node}/restart`)).status).toBe(200);
    }
  });

  it('shows a lagging follower and no election for ten presses of "Shrink the ISR"', async () => {
    const { page } = await openConsole();
    await startTraffic(page);
    for (let round = 0; round < 10; round++) {
      await shrinkIsr(page);
      await recover(page);
    }
  });

  it.each([
    ['Kill the leader', 'all', /Nothing was lost, because acks=all/],
    ['Kill the leader', 'leader', /Nothing was lost this time|That lost \d+ acknowledged/],
    ['Kill with records in flight', 'all', /Nothing was lost, because acks=all/],
    ['Kill with records in flight', 'leader', /That lost \d+ acknowledged records/],
  ] as const)('explains ten presses of "%s" at acks=%s', async (button, acks, story) => {
    const { page } = await openConsole();
    await startTraffic(page, acks);
    for (let round = 0; round < 10; round++) {
      await killLeader(page, button, story);
      await recover(page);
    }
    await saveScreenshot(page, `ten-presses-${button.length}-${acks}`, true);
  });

  it.each(lessons.map(({ name }) => name))(
    'runs the lesson %s from the page, and replays it',
    async (name) => {
      const { page, errors } = await openConsole();
      const outcome = await runLesson(page, name);
      await saveScreenshot(page, `lesson-end-${name}`, true);
      expect(
        outcome,
        (await page.locator('.verdict, .checks .bad').allTextContents()).join('\n'),
      ).toBe('holds');
      for (const { text } of await stepThrough(page)) expect.soft(text).not.toMatch(rawNarration);
      expect(errors).toEqual([]);
    },
  );
});
