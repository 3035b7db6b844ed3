import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { processesUsing } from './dev-process.ts';
import { followReadme, startsOwnCluster } from './follow-readme.ts';
import { browserPath, launch } from './open-browser.ts';

// The soak suite also runs the blocks that this test skips.
it.skipIf(browserPath === undefined)(
  'the README works from top to bottom, and again with the same data',
  async () => {
    const [{ root, dispose }, browser] = await Promise.all([scratch(), launch()]);
    onTestFinished(() => browser.close().then(dispose));
    await followReadme(browser, root, startsOwnCluster);
    await followReadme(browser, root, startsOwnCluster);
    expect(processesUsing(root)).toEqual([]);
  },
  240_000,
);
