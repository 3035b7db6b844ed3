/** Leaves the lab's default cluster playing at the highest speed for ten minutes, and measures its process. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import type { CDPSession } from 'playwright-core';
import { expect, it, onTestFinished } from 'vitest';
import { packagePath, packageVersion } from '../../../proto/runtime/node/package-files.ts';
import { labLimits, type TimedAction } from '../../../tools/demo/lab/messages.ts';
import { encodeScenario } from '../../../tools/demo/lab/page/core/scenarios.ts';
import { defaultScenario } from '../../../tools/demo/lab/scenario.ts';
import { browserPath, launch, openPage } from '../browser/open-browser.ts';

/** A stream, and in every minute a crash and an isolation of another broker. */
const actions: TimedAction[] = [{ kind: 'stream', perSecond: labLimits.recordsPerSecond, atMs: 0 }];
for (let minute = 0; minute < labLimits.durationMs / 60_000; minute++) {
  const [node, atMs] = [1 + (minute % 3), minute * 60_000];
  const to = [1, 2, 3, 4, 5, 6].filter((other) => other !== node);
  actions.push(
    { kind: 'crash', node, atMs: atMs + 10_000 },
    { kind: 'restart', node, atMs: atMs + 20_000 },
    { kind: 'cut', from: node, to, atMs: atMs + 30_000 },
    { kind: 'heal-all', atMs: atMs + 40_000 },
  );
}

/** The proportional set size of the largest renderer, which holds the page and its workers. */
async function rendererMegabytes(session: CDPSession): Promise<number> {
  const { processInfo } = await session.send('SystemInfo.getProcessInfo');
  const kibibytes = processInfo
    .filter(({ type }) => type === 'renderer')
    .map(({ id }) =>
      Number(/^Pss:\s*(\d+)/m.exec(readFileSync(`/proc/${id}/smaps_rollup`, 'utf8'))?.[1]),
    );
  return Math.round((Math.max(...kibibytes) * 1_024) / 1e6);
}

it.skipIf(browserPath === undefined || process.platform !== 'linux')(
  'the lab stays under 500 MB for ten minutes of runs that reach its limit of time',
  async () => {
    const browser = await launch();
    onTestFinished(() => browser.close());
    const session = await browser.newBrowserCDPSession();
    const scenario = { ...defaultScenario(packageVersion()), actions };
    const file = pathToFileURL(packagePath('dist/tools/console/web/lab.html')).href;
    const url = `${file}#scenario=${encodeScenario(scenario)}`;
    const { page, errors } = await openPage(browser, url, { width: 1366, height: 800 });
    await page.locator('.network').waitFor();
    const usableMs = await page.evaluate<number>('performance.now()');
    await page.getByRole('combobox', { name: 'Speed' }).selectOption({ label: '10× real time' });
    await page.getByRole('checkbox', { name: 'Heartbeats' }).check();

    const [megabytes, keyMs]: [number[], number[]] = [[], []];
    let runs = 0;
    for (const endMs = performance.now() + 600_000; performance.now() < endMs || runs === 0;) {
      await sleep(1_000);
      megabytes.push(await rendererMegabytes(session));
      const pressedMs = performance.now();
      await page.keyboard.press('Shift');
      keyMs.push(performance.now() - pressedMs);
      const notices = await page.locator('.lab-notices').innerText();
      if (notices === '') continue;
      expect(notices).toMatch('limit of 30 simulated minutes');
      expect(await page.locator('[data-tile="lost"] dd').innerText()).toBe('0');
      const next = encodeScenario({ ...scenario, seed: scenario.seed + ++runs });
      await page.evaluate(`location.hash = '#scenario=${next}'`);
    }

    // Times depend on the machine, so they are only reported.
    keyMs.sort((a, b) => a - b);
    const [median, p99, worst] = [0.5, 0.99, 1].map((share) =>
      Math.round(keyMs[Math.ceil(keyMs.length * share) - 1] ?? 0),
    );
    const peak = Math.max(...megabytes);
    console.log(
      `Usable after ${Math.round(usableMs)} ms. ${runs} full runs took at most ${peak} MB. A key press took ${median} ms, ${p99} ms at p99 and at most ${worst} ms.`,
    );
    expect(errors).toEqual([]);
    expect(peak).toBeLessThan(500);
  },
);
