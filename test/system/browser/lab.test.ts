/** The file that `highwater lab` writes, opened from disk in a browser that has no network. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { gzipSync } from 'node:zlib';
import type { Browser, Locator, Page } from 'playwright-core';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { packagePath, packageVersion } from '../../../proto/runtime/node/package-files.ts';
import { labLimits, type Scenario } from '../../../tools/demo/lab/messages.ts';
import { challenges } from '../../../tools/demo/lab/page/core/challenges.ts';
import { chapters } from '../../../tools/demo/lab/page/core/chapters.ts';
import { hiddenIn, wordsOf } from '../../../tools/demo/lab/page/core/reveal.ts';
import { encodeScenario } from '../../../tools/demo/lab/page/core/scenarios.ts';
import { defaultScenario, parseScenario } from '../../../tools/demo/lab/scenario.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { settle } from './lab-page.ts';
import {
  browserPath,
  expectText,
  launch,
  openPage,
  press,
  saveScreenshot,
  scrollsHorizontally,
} from './open-browser.ts';

const laptop = { width: 1366, height: 800 };
const empty = defaultScenario(packageVersion());

async function perform(page: Page, ...buttons: string[]): Promise<void> {
  for (const name of buttons) {
    await press(page, name);
    await settle(page);
  }
}

async function choose(page: Page, name: string, label: string): Promise<void> {
  await page.getByRole('combobox', { name, exact: true }).selectOption({ label });
  await settle(page);
}

/** Steps from event to event until the latest one matches. */
async function stepUntil(page: Page, text: RegExp): Promise<void> {
  for (let steps = 0; steps < 40; steps++) {
    await perform(page, 'Next event');
    if (text.test(await page.locator('.lab-why').innerText())) return;
  }
  throw new Error(`no event matches ${text}:\n${await page.locator('.story').innerText()}`);
}

/** Does what one sentence of a challenge's solution says. */
async function follow(page: Page, sentence: string): Promise<void> {
  const [, verb, object = ''] =
    /^(Press|Select|Set|Wait for the event|Nothing) (.*)\.$/.exec(sentence) ?? [];
  if (verb === 'Press') await press(page, object);
  else if (verb === 'Select') {
    const text = object.includes('★') ? '★' : object;
    await page.locator('.party', { hasText: text }).locator('.party-name').click({ force: true });
  } else if (verb === 'Set') {
    const [, name = '', label = ''] = /^(.*?) to (.*)$/.exec(object) ?? [];
    await page.getByRole('combobox', { name, exact: true }).selectOption({ label });
  } else if (verb === 'Wait for the event') await expectText(page, '.story', object.slice(1, -1));
  else expect(verb, sentence).toBe('Nothing');
}

async function repair(page: Page): Promise<void> {
  await perform(page, 'Heal all links');
  const silent = page.locator('.party[data-silent="true"]:not([aria-label$="starting"])');
  for (const node of (await silent.all()).toReversed()) {
    await node.dispatchEvent('click');
    await perform(page, 'Restart');
  }
  await perform(page, 'Send a record', 'Next event', 'Next event');
}

async function saved(page: Page, button = 'Save'): Promise<Scenario> {
  const [download] = await Promise.all([page.waitForEvent('download'), press(page, button)]);
  return parseScenario(readFileSync(await download.path(), 'utf8'));
}

function openFile(page: Page, text: string): Promise<void> {
  const file = { name: 'scenario.json', mimeType: 'application/json', buffer: Buffer.from(text) };
  return page.locator('input[type="file"]').setInputFiles(file);
}

/** The time, the trace, the totals and the logs. */
function moment(page: Page): Promise<string[]> {
  return page.locator('#trace, .player-time, .tiles, .pictures').allInnerTexts();
}

describe.skipIf(browserPath === undefined)('the lab', { timeout: 240_000 }, () => {
  let directory: Awaited<ReturnType<typeof scratch>>;
  let browser: Browser;
  let path: string;

  beforeAll(async () => {
    [directory, browser] = await Promise.all([scratch(), launch()]);
    path = join(directory.root, 'lab.html');
    const cli = packagePath('dist/tools/cli/highwater.cjs');
    execFileSync(process.execPath, [cli, 'lab', '--out', path]);
  });

  afterAll(async () => {
    await browser?.close();
    await directory.dispose();
  });

  async function open(fragment = '', screen: Parameters<typeof openPage>[2] = laptop) {
    const url = pathToFileURL(path).href + fragment;
    const { page, errors, hosts } = await openPage(browser, url, { ...screen, offline: true });
    onTestFinished(async () => {
      await page.close();
      expect(errors).toEqual([]);
      expect([...hosts]).toEqual(['']);
    });
    await page.locator('.network').waitFor();
    return page;
  }

  /** Opens a scenario, which plays until its `endMs` and pauses there. */
  async function openPaused(scenario = empty, screen = laptop): Promise<Page> {
    const page = await open(`#scenario=${encodeScenario({ endMs: 1, ...scenario })}`, screen);
    await settle(page);
    return page;
  }

  it('is under 3 MB when compressed', () => {
    expect(gzipSync(readFileSync(path)).length).toBeLessThan(3_000_000);
  });

  it('leads from the first visit through every chapter, and remembers that', async () => {
    const page = await open();
    await expectText(page, '.top', /simulated time.*cannot connect to a real cluster/);
    await page.getByRole('link', { name: 'Start the course' }).click();
    for (const { name, title, question } of chapters) {
      await expectText(page, 'h1', title);
      await settle(page);
      await perform(page, 'Skip ahead');
      await expectText(page, '.question', question);
      await saveScreenshot(page, `lab-${name}-question`);
      await page.locator('.question button').first().click();
      // The chapter plays on by itself. The key pauses it, unless it has ended already.
      await page.keyboard.press('ArrowLeft');
      await settle(page);
      await perform(page, 'Skip ahead');
      await expectText(page, '.result .verdict', /You were right|It went differently/);
      expect(await page.locator('main').innerText()).not.toMatch(/undefined|NaN|\*/);
      for (const detail of hiddenIn(chapters, name))
        expect(await page.locator('main').innerText()).not.toMatch(wordsOf[detail]);
      await saveScreenshot(page, `lab-${name}`);
      await page.locator('.result').getByRole('link').click();
    }
    await page.getByRole('list', { name: 'Goals' }).waitFor();
    await page.getByRole('link', { name: 'Course' }).click();
    await page.reload();
    await page.getByRole('link', { name: 'Continue the course' }).waitFor();
    expect(await page.locator('[data-finished="true"]').count()).toBe(chapters.length);
  });

  it.for(challenges)(
    'solves the challenge "$title" by doing what its solution says',
    async ({ name, hints }) => {
      const page = await open(`#challenge/${name}`);
      await page.getByRole('combobox', { name: 'Speed' }).selectOption({ label: 'Brisk' });
      for (const _ of hints) await press(page, 'Show a hint');
      await press(page, 'Show the solution');
      const steps = await page
        .getByRole('list', { name: 'Solution' })
        .getByRole('listitem')
        .allInnerTexts();
      await saveScreenshot(page, `lab-challenge-${name}`);
      for (const sentence of steps.flatMap((step) => step.split(/(?<=\.) /)))
        await follow(page, sentence);
      await expectText(page, '.guide', 'Solved');
    },
  );

  it('ticks off the goals of a challenge as the run meets them', async () => {
    const page = await open('#challenge/shrink');
    const met = page.locator('[aria-label="Goals"] [data-finished="true"]');
    await perform(page, 'Pause', 'Show a hint');
    await expectText(page, '.hints', 'A follower lags only if');
    await choose(page, 'Act on', 'its link to node 3');
    await perform(page, 'Cut', 'Send a record');
    expect(await met.count()).toBe(0);
    await stepUntil(page, /The ISR shrinks/);
    expect(await page.locator('.record-name').allInnerTexts()).toEqual(['A', 'A']);
    expect(await met.count()).toBe(1);
    await perform(page, 'Heal');
    await stepUntil(page, /The ISR grows/);
    await expectText(page, '.guide', 'Solved');
    await choose(page, 'Delay', '200 ms');
    await expectText(page, '.link-slow', '+200 ms');
  });

  it('can cancel a long jump, and carries on from where it had got to', async () => {
    const actions = [{ kind: 'stream', perSecond: labLimits.recordsPerSecond, atMs: 0 }] as const;
    const page = await open(
      `#scenario=${encodeScenario({ ...empty, actions, endMs: labLimits.durationMs })}`,
    );
    await press(page, 'Skip ahead');
    await perform(page, 'Cancel', 'Crash');
    await expectText(page, '[data-party="1"]', 'killed');
    expect((await saved(page)).endMs).toBeLessThan(labLimits.durationMs);
  });

  it('replays a link and a file to the same trace, after acting differently in the past', async () => {
    const page = await openPaused();
    await choose(page, 'Stream', '5 a second');
    await perform(page, 'Next message', 'Next message', 'Next message', 'Freeze');
    await stepUntil(page, /is elected/);
    await page
      .locator('.story button', { hasText: /freezes/ })
      .first()
      .click();
    await perform(page, 'Previous event', 'Crash');
    await stepUntil(page, /is elected/);
    expect(await page.locator('.story').innerText()).not.toMatch('freezes');
    const expected = await moment(page);
    const scenario = await saved(page);
    expect(scenario.actions.map(({ kind }) => kind)).toEqual(['stream', 'crash']);

    await press(page, 'Copy link');
    const link = await page.getByLabel('Link to this run').inputValue();
    const other = await open(new URL(link).hash, { ...laptop, dark: true });
    await other.getByRole('combobox', { name: 'Speed' }).selectOption({ label: 'Real time' });
    await settle(other);
    expect(await moment(other)).toEqual(expected);

    await choose(other, 'Stream', 'off');
    expect(await moment(other)).not.toEqual(expected);
    await openFile(other, JSON.stringify(scenario));
    await expect.poll(() => moment(other), { timeout: 60_000 }).toEqual(expected);
  });

  it('survives 200 random actions, with steps and rewinds between them', async () => {
    const random = new SeededRandom(117);
    const page = await openPaused({ ...empty, brokers: 5, replicas: 4 });
    const pick = async (all: Locator) => all.nth(random.below(await all.count()));
    const change = async (select: Locator) =>
      select.selectOption({ index: random.below(await select.locator('option').count()) });
    const lists =
      '.settings select, .lab-cluster select:not([aria-label="Act on"], [aria-label="Direction"])';
    for (let count = 1; count <= 200; count++) {
      // Faults alone would soon leave nothing running.
      if (count % 12 === 1) await repair(page);
      const parties = count % 4 === 0 ? '.party-leader, [data-party="producer"]' : '.party';
      await (await pick(page.locator(parties))).dispatchEvent('click');
      if (random.below(4) === 0) await change(page.getByRole('combobox', { name: 'Act on' }));
      if (random.below(4) === 0) await change(await pick(page.locator(lists)));
      else await (await pick(page.locator('.lab-cluster button'))).dispatchEvent('click');
      await settle(page);
      if (count === 8) await page.getByRole('slider').click();
      else await page.keyboard.press(count === 70 ? 'ArrowLeft' : count % 3 ? '.' : 'ArrowRight');
      await settle(page);
    }
    expect(await page.locator('.lab-notices').innerText()).toBe('');
    expect(await page.locator('main').textContent()).not.toMatch(/undefined|NaN/);
    await expectText(page, '[data-tile="read"] dd', /^[1-9][\d,]+$/);
    expect(await page.locator('.scrubber .sign-election').count()).toBeGreaterThan(0);
    const { actions } = await saved(page);
    expect(actions.length).toBeGreaterThan(200);
    expect(new Set(actions.map(({ kind }) => kind)).size).toBeGreaterThan(10);
    await saveScreenshot(page, 'lab-random');
  });

  it('explains a bad scenario, and keeps the current run', async () => {
    const page = await open('#scenario=%3Cscript%3E');
    await expectText(page, '.lab-notices', 'its link is damaged');
    await perform(page, 'Pause', 'Crash');
    const hostile = { ...empty, actions: [{ kind: '<img src=x onerror=alert(1)>', atMs: 0 }] };
    for (const [text, message] of [
      ['{"version":', 'not valid JSON'],
      [' '.repeat(5_000_000), 'the file has 5,000,000 bytes, and the limit is 200,000'],
      ['['.repeat(90_000) + ']'.repeat(90_000), 'expected an object'],
      [JSON.stringify({ ...empty, brokers: 1e6 }), 'brokers is 1000000; expected'],
      [JSON.stringify(hostile), 'actions[0].kind is "<img src=x'],
    ] as const) {
      await openFile(page, text);
      await expectText(page, '.lab-notices', message);
    }
    await expectText(page, '[data-party="1"]', 'killed');
  });

  it('warns about a scenario from another version, and plays it', async () => {
    const page = await openPaused({ ...empty, version: '0.0.1' });
    await expectText(page, '.lab-notices', /made with Highwater 0\.0\.1.*may play differently/);
  });

  it('offers a way on at the limit of actions', async () => {
    const action = { kind: 'stream', perSecond: 0, atMs: 1 } as const;
    const page = await openPaused({
      ...empty,
      actions: Array.from({ length: labLimits.actions }, () => action),
    });
    await expectText(page, '.lab-notices', /limit of 1000 actions\. Rewind/);
    await perform(page, 'Send a record');
    expect((await saved(page)).actions).toHaveLength(labLimits.actions);
    await page.getByRole('slider').press('Home');
    await perform(page, 'Send a record');
    expect((await saved(page)).actions).toEqual([{ kind: 'send', atMs: 0 }]);
  });

  it('stops and offers the scenario when the worker throws an error', async () => {
    const page = await openPaused();
    await perform(page, 'Crash');
    await page.workers().at(-1)?.evaluate('void setTimeout(() => { throw new Error("broken"); })');
    await expectText(page, '.lab-notices', /The lab has stopped.*broken.*bug report/);
    expect((await saved(page, 'Save the scenario')).actions).toMatchObject([{ kind: 'crash' }]);
  });

  it('can be used with the keyboard alone', async () => {
    const page = await openPaused();
    const type = async (...keys: string[]): Promise<void> => {
      for (const key of keys) {
        await page.keyboard.press(key);
        await settle(page);
      }
    };
    const tabTo = async (selector: string): Promise<void> => {
      for (let tabs = 0; (await page.locator(`${selector}:focus`).count()) === 0; tabs++) {
        expect(tabs, `tabs to ${selector}`).toBeLessThan(60);
        await page.keyboard.press('Tab');
      }
    };
    await type('s', '.');
    await expectText(page, '.lab-why', /→ Node \d.*record A/i);
    await tabTo('[data-party="2"]');
    await type('Enter');
    await tabTo('[aria-label="Act on"]');
    await type('ArrowDown');
    await tabTo('[aria-label="Direction"]');
    await type('End', 'Tab', 'Enter');
    await expectText(page, '[data-link="1-2"] title', /^Node 1 to Node 2: cut$/);
    await type('ArrowLeft', 'ArrowRight');
    await expectText(page, '.lab-why', 'The link from node 1 to node 2 is cut');
    await tabTo('[type="range"]');
    await page.keyboard.press('Space');
    await expectText(page, '.story', /ISR/);
  });

  it('fits five replicas on a laptop’s screen, and does not overflow a phone’s', async () => {
    const page = await openPaused({ ...empty, brokers: 5, replicas: 5 });
    await perform(page, 'Send a record', 'Next message');
    const overflow = `Math.max(...[...document.querySelectorAll('html, .lab-pictures, .lab-side')]
      .map((element) => element.scrollHeight - element.clientHeight))`;
    expect(await page.evaluate<number>(overflow)).toBe(0);
    await page.setViewportSize({ width: 390, height: 800 });
    await expect.poll(() => scrollsHorizontally(page)).toBe(false);
    await saveScreenshot(page, 'lab-phone', true);
  });
});
