import { existsSync, mkdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { type Browser, chromium, type Page } from 'playwright-core';
import { expect } from 'vitest';

/** Screenshots are saved for manual inspection and are not committed. */
const screenshotDirectory = fileURLToPath(
  new URL('../../../coverage/screenshots/', import.meta.url),
);

/** Path of an installed Chromium or Chrome. Without one, the browser tests are skipped. */
export const browserPath = [
  process.env['CHROME_PATH'],
  '/usr/bin/chromium',
  '/usr/bin/google-chrome',
]
  .filter((path) => path !== undefined)
  .find((path) => existsSync(path));

export function launch(): Promise<Browser> {
  return chromium.launch({
    ...(browserPath === undefined ? {} : { executablePath: browserPath }),
    args: ['--no-sandbox'],
  });
}

/** A page with its script and CSP errors, and the hosts that it contacted. */
export interface WatchedPage {
  readonly page: Page;
  readonly errors: string[];
  readonly hosts: Set<string>;
}

export async function openPage(
  browser: Browser,
  url: string,
  options: {
    readonly width: number;
    readonly height: number;
    readonly dark?: boolean;
    readonly offline?: boolean;
  },
): Promise<WatchedPage> {
  const { width, height, dark = false, offline = false } = options;
  const page = await browser.newPage({
    viewport: { width, height },
    colorScheme: dark ? 'dark' : 'light',
    reducedMotion: 'reduce',
    offline,
  });
  const errors: string[] = [];
  const hosts = new Set<string>();
  page.on('pageerror', (error) => errors.push(error.message));
  page.on('console', (message) => {
    if (/Content Security Policy|Refused to/.test(message.text())) errors.push(message.text());
  });
  page.on('request', (request) => hosts.add(new URL(request.url()).host));
  await page.goto(url);
  return { page, errors, hosts };
}

export async function saveScreenshot(page: Page, name: string, fullPage = false): Promise<void> {
  mkdirSync(screenshotDirectory, { recursive: true });
  await page.screenshot({ path: `${screenshotDirectory}${name}.png`, fullPage });
}

export function scrollsHorizontally(page: Page): Promise<boolean> {
  return page.evaluate<boolean>('document.documentElement.scrollWidth > innerWidth');
}

/** Waits until an element that matches the selector contains the text. */
export async function expectText(
  page: Page,
  selector: string,
  text: RegExp | string,
): Promise<void> {
  const read = async () => (await page.locator(selector).allTextContents()).join('\n');
  await expect.poll(read, { timeout: 40_000 }).toMatch(text);
}

export function press(page: Page, name: string): Promise<void> {
  return page.getByRole('button', { name, exact: true }).click();
}

/** Opens an action's dialog, fills in the fields by name, and submits it. */
export async function act(
  page: Page,
  label: string,
  fields: Record<string, string> = {},
): Promise<void> {
  await press(page, label);
  for (const [name, value] of Object.entries(fields))
    await page.locator(`dialog [name="${name}"]`).fill(value);
  await page.locator('dialog [type="submit"]').click();
}
