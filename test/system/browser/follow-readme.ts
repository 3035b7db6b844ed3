/** Does what the README tells a new user to do, with its own commands and code. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { Kafka, logLevel } from 'kafkajs';
import type { Browser } from 'playwright-core';
import { expect } from 'vitest';
import { defaultBrokers } from '../../../tools/lib/command-line/default-brokers.ts';
import { builtCommand } from '../../support/built-command.ts';
import { readProjectFile, root } from '../../support/repository.ts';
import { killLeader, recover, shrinkIsr, startTraffic } from './demo-buttons.ts';
import { type RunningDev, startDev } from './dev-process.ts';
import { expectText, openPage, saveScreenshot } from './open-browser.ts';

const run = promisify(execFile);
const screen = { width: 1366, height: 800 };
const readme = readProjectFile('README.md');

/** The benchmark and the lessons do not use the running cluster, and take minutes. */
export function startsOwnCluster(commands: string): boolean {
  return /highwater (bench|demo)/.test(commands);
}

/** The arguments with which `npm start` runs `highwater dev`, once it has compiled. */
export function startArguments(): string[] {
  const { scripts } = JSON.parse(readProjectFile('package.json')) as { scripts: { start: string } };
  return scripts.start.split('highwater.cjs dev ')[1]?.split(' ') ?? [];
}

/**
 * Starts the cluster in `directory`, presses the buttons, and runs every later section with the
 * leader still dead. `isSkipped` selects shell blocks to leave out. The tests and `npm pack` are
 * not run: CI and the package's test run those.
 */
export async function followReadme(
  browser: Browser,
  directory: string,
  isSkipped: (commands: string) => boolean,
): Promise<void> {
  const dev = await startDev(directory, startArguments());
  try {
    const { page, errors } = await openPage(browser, dev.consoleUrl, screen);
    const buttons = [...(readme.split('Run the tests')[0] ?? '').matchAll(/\*\*(.+?)\*\*/g)].map(
      ([, name]) => name,
    );
    expect(buttons).toEqual([
      'Start sample traffic',
      'Shrink the ISR',
      'Recover all nodes',
      'Kill the leader',
      'Kill with records in flight',
    ]);
    await startTraffic(page);
    await shrinkIsr(page);
    await recover(page);
    await killLeader(page, 'Kill the leader', /Nothing was lost, because acks=all/);
    const events = await page.locator('.panel-events .event').nth(2).boundingBox();
    expect((events?.y ?? Infinity) + (events?.height ?? 0)).toBeLessThan(screen.height);
    await saveScreenshot(page, 'readme-failover');
    await page
      .getByRole('img', { name: /^Produce latency.*node \d lagging, .* stall.*node \d killed/ })
      .waitFor();
    await runSections(dev, directory, isSkipped);
    await expectText(page, '[data-tile="lost"] .tile-value', /^0$/);
    expect(errors).toEqual([]);
    await page.close();
  } finally {
    expect(await dev.interrupt()).toBe(0);
  }
}

/** Runs the shell blocks, the TypeScript snippet and a Kafka client against a running cluster. */
export async function runSections(
  dev: RunningDev,
  directory: string,
  isSkipped: (commands: string) => boolean,
): Promise<void> {
  // If another program has the default ports, the cluster has chosen others.
  const moved = (text: string): string =>
    text.replaceAll(
      /127\.0\.0\.1:\d+/g,
      (address) => dev.brokers[defaultBrokers.indexOf(address)] ?? address,
    );
  const isMoved = dev.brokers.join() !== defaultBrokers.join();
  const env = {
    ...process.env,
    TMPDIR: directory,
    ...(isMoved && { HIGHWATER_BROKERS: dev.brokers.join() }),
  };
  for (const [, language, code = ''] of readme.matchAll(/^```(sh|ts)\n(.*?)^```/gms)) {
    if (language === 'ts') {
      const args = ['--input-type=module-typescript', '--eval', moved(code)];
      const { stdout } = await run(process.execPath, args, { cwd: root });
      expect(stdout).toBe('book\n');
    } else if (!isSkipped(code)) {
      const script = code.replaceAll('npx highwater', `"${process.execPath}" "${builtCommand}"`);
      const { stdout } = await run('bash', ['-e', '-o', 'pipefail', '-c', script], {
        cwd: directory,
        env,
      });
      if (code.includes('consume')) expect(stdout).toMatch(/^5$/m);
    }
  }
  const servers = /`bootstrap\.servers` to `(.*?)`/.exec(readme)?.[1] ?? '';
  const admin = new Kafka({
    brokers: moved(servers).split(','),
    logLevel: logLevel.NOTHING,
  }).admin();
  await admin.connect();
  expect(await admin.listTopics()).toContain('purchases');
  await admin.disconnect();
}
