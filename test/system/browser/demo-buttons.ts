/** Presses the buttons of the sample traffic, and checks that each shows what it promises. */
import type { Page } from 'playwright-core';
import { expect } from 'vitest';
import type { Acks } from '../../../proto/model/acks.ts';
import { expectText, press } from './open-browser.ts';

const tile = (name: string): string => `[data-tile="${name}"] .tile-value`;

export async function startTraffic(page: Page, acks: Acks = 'all'): Promise<void> {
  await page.getByLabel('Acknowledgement level').selectOption(acks);
  await press(page, 'Start sample traffic');
  await expectText(page, '[data-tile="acknowledged"]', new RegExp(`[1-9].*acks=${acks}`));
}

export async function recover(page: Page): Promise<void> {
  await press(page, 'Recover all nodes');
  await page.getByRole('button', { name: 'Shrink the ISR', disabled: false }).waitFor();
}

/** Presses a button, and returns a function that lists the events since then. */
async function pressAndWatch(page: Page, name: string): Promise<() => Promise<string>> {
  const read = () => page.locator('.panel-events .event summary').allTextContents();
  await page.getByRole('button', { name, exact: true, disabled: false }).waitFor();
  const before = new Set(await read());
  await press(page, name);
  await page.getByRole('button', { name: 'Recover all nodes', disabled: false }).waitFor();
  return async () => (await read()).filter((text) => !before.has(text)).join('\n');
}

/** The traffic must use acks=all. */
export async function shrinkIsr(page: Page): Promise<void> {
  const events = await pressAndWatch(page, 'Shrink the ISR');
  await expectText(page, '.fault-story', /is alive, but receives its records.*has left the ISR/);
  await expect.poll(events).toMatch(/ISR shrank: sample-orders.*node \d has fallen behind/);
  await expectText(page, '[data-partition="sample-orders/0"] .cell-chips', '×');
  await expectText(page, tile('stall'), /\d s$/);
  expect(await events()).not.toMatch(/fenced|leader was lost|Controller elected|degraded/i);
}

/** `story` is the expected account of what was lost. */
export async function killLeader(page: Page, button: string, story: RegExp): Promise<void> {
  const events = await pressAndWatch(page, button);
  await expect.poll(events).toMatch(/Leader elected: [^:]*(: node \d: )?the leader was lost/);
  await expectText(page, '.fault-story', story);
  expect(await page.locator('.cards').innerText()).not.toMatch(/probation|degraded/);
}
