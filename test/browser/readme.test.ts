import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { processesUsing } from './dev-process.ts';
import { followReadme } from './follow-readme.ts';
import { browserPath, launch } from './open-browser.ts';

// The benchmark and the lessons start clusters of their own and take minutes. The soak suite runs them.
const isSlow = (commands: string): boolean => /highwater (bench|demo)/.test(commands);

it.skipIf(browserPath === undefined)(
  'the README works from top to bottom, and again with the same data',
  async () => {
    const [{ root, dispose }, browser] = await Promise.all([scratch(), launch()]);
    onTestFinished(() => browser.close().then(dispose));
    await followReadme(browser, root, isSlow);
    await followReadme(browser, root, isSlow);
    expect(processesUsing(root)).toEqual([]);
  },
  240_000,
);
