import type { Page } from 'playwright-core';

/** Waits until the lab is paused and has done everything that it was asked to. */
export async function settle(page: Page): Promise<void> {
  await page
    .locator('main[aria-busy="false"] .player-toggle', { hasText: 'Play' })
    .waitFor({ timeout: 60_000 });
}
