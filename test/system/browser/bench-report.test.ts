import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { describe, expect, it, onTestFinished } from 'vitest';
import { formatFigure } from '../../../tools/lib/report/figures.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { briefly, runBench } from '../../support/run-bench.ts';
import {
  browserPath,
  launch,
  openPage,
  saveScreenshot,
  scrollsHorizontally,
} from './open-browser.ts';

/** The labels that reach beyond the edge of their chart. */
const clippedLabels = `[...document.querySelectorAll('svg text')].filter((text) => {
  const [own, chart] = [text, text.ownerSVGElement].map((element) => element.getBoundingClientRect());
  return own.left < chart.left - 1 || own.right > chart.right + 1 || own.bottom > chart.bottom + 1;
}).map((text) => text.textContent)`;

describe.skipIf(browserPath === undefined)('the report of highwater bench', () => {
  it('shows the measured figures offline, in both themes and on a phone', async () => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const report = join(root, 'report.html');
    await using cluster = await startDevCluster({ nodes: 1 });
    const { rows, conclusion, warnings } = await runBench(
      `--brokers ${cluster.brokers.join()} ${briefly} --report ${report}`,
    );
    const browser = await launch();
    onTestFinished(() => browser.close());
    for (const [name, screen] of Object.entries({
      light: { width: 1200, height: 900 },
      dark: { width: 1200, height: 900, dark: true },
      phone: { width: 390, height: 800 },
    })) {
      const { page, errors, hosts } = await openPage(browser, pathToFileURL(report).href, screen);
      expect(await page.locator('h2').allTextContents()).toEqual([
        'Figures',
        'Latency',
        'What each level can lose',
        'Machine and settings',
      ]);
      expect(
        await page.locator('table').first().locator('td:nth-child(2)').allTextContents(),
      ).toEqual(rows.slice(0, 3).map(({ summary }) => formatFigure(summary['per_s']?.median)));
      const chart = page.getByRole('img', { name: /^Awaited writes/ });
      expect(await page.locator('.lead').allTextContents()).toEqual(
        conclusion.slice(0, 2).map((text) => text.replaceAll('`', '')),
      );
      expect(
        await page
          .locator('.lead', { hasText: 'For payments' })
          .locator('code')
          .first()
          .textContent(),
      ).toBe('all');
      expect(await page.locator('h1 + p').textContent()).toBe(warnings[0]);
      expect(await chart.locator('.bar').count()).toBe(3);
      expect(await page.evaluate(clippedLabels)).toEqual([]);
      expect([errors, [...hosts], await scrollsHorizontally(page)]).toEqual([[], [''], false]);
      await saveScreenshot(page, `bench-report-${name}`, true);
    }
  });
});
