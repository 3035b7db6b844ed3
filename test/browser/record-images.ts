/**
 * Regenerates the README's images from a real cluster: the overview after a failover, and the
 * replay of the failover lesson as an animated PNG. Run it with `npm run docs:images`.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from '@node-rs/crc32';
import { chromium, type Page } from 'playwright-core';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { root } from '../support/repository.ts';
import { startDev } from './dev-process.ts';
import { runLesson, stepThrough } from './lesson-page.ts';

interface Frame {
  readonly png: Buffer;
  readonly durationMs: number;
}

const images = join(root, 'docs/images');
const directory = await scratch();
const dev = await startDev(directory.root, ['--processes']);
const browser = await chromium.launch({
  executablePath: process.env['CHROME_PATH'] ?? '/usr/bin/chromium',
  // Grey antialiasing looks right on any screen, and compresses better.
  args: ['--no-sandbox', '--disable-lcd-text'],
});
try {
  const page = await browser.newPage({
    viewport: { width: 1280, height: 852 },
    colorScheme: 'light',
  });
  await page.goto(dev.consoleUrl);
  writeFileSync(join(images, 'failover.png'), animate(await recordFailover(page)));
  await page.setViewportSize({ width: 1440, height: 1060 });
  await page.goto(dev.consoleUrl);
  await killLeader(page);
  await page.screenshot({ path: join(images, 'overview.png') });
} finally {
  await browser.close();
  await dev.interrupt();
  await directory.dispose();
}

async function recordFailover(page: Page): Promise<Frame[]> {
  const outcome = await runLesson(page, 'failover');
  if (outcome !== 'holds')
    throw new Error(`the failover lesson ended as ${outcome}; run this again`);
  const frames: Frame[] = [];
  await stepThrough(page, async ({ text }) => {
    // These steps change nothing in the picture.
    if (
      /^(The leader crashes|The kernel|The old leader|The ISR shrinks|Node \d is back)/.test(text)
    )
      return;
    await page.evaluate(
      'scrollBy(0, document.querySelector(".verdict").getBoundingClientRect().bottom + 4)',
    );
    await page.mouse.move(0, 0);
    await page.evaluate('document.activeElement.blur()');
    frames.push({
      png: await page.screenshot(),
      durationMs: 1_000 + Math.min(1_500, text.length * 10),
    });
  });
  return frames;
}

async function killLeader(page: Page): Promise<void> {
  const acknowledged = page.locator('[data-tile="acknowledged"] .tile-value');
  await page.getByRole('button', { name: 'Start sample traffic' }).click();
  await acknowledged.getByText(/^1,[2-9]/).waitFor();
  await page.getByRole('button', { name: 'Kill the leader' }).click();
  await acknowledged.getByText(/^2,/).waitFor();
}

/** Joins screenshots of the same size into an animated PNG that loops. */
function animate(frames: readonly Frame[]): Buffer {
  const first = frames[0]?.png ?? Buffer.alloc(0);
  const [header = Buffer.alloc(0)] = chunksOf(first, 'IHDR');
  const parts = [
    first.subarray(0, 8),
    chunk('IHDR', header),
    chunk('acTL', words(frames.length, 0)),
  ];
  let sequence = 0;
  for (const { png, durationMs } of frames) {
    const [width, height] = [header.readUInt32BE(0), header.readUInt32BE(4)];
    // The delay is a fraction of two 16-bit numbers. The last two bytes make each frame replace the last.
    const delay = durationMs * 0x10000 + 1_000;
    parts.push(chunk('fcTL', words(sequence++, width, height, 0, 0, delay), Buffer.alloc(2)));
    const pixels = Buffer.concat(chunksOf(png, 'IDAT'));
    parts.push(png === first ? chunk('IDAT', pixels) : chunk('fdAT', words(sequence++), pixels));
  }
  return Buffer.concat([...parts, chunk('IEND')]);
}

function chunksOf(png: Buffer, type: string): Buffer[] {
  const found: Buffer[] = [];
  for (let at = 8; at < png.length; at += 12 + png.readUInt32BE(at))
    if (png.toString('latin1', at + 4, at + 8) === type)
      found.push(png.subarray(at + 8, at + 8 + png.readUInt32BE(at)));
  return found;
}

function chunk(type: string, ...data: readonly Buffer[]): Buffer {
  const body = Buffer.concat([Buffer.from(type, 'latin1'), ...data]);
  return Buffer.concat([words(body.length - 4), body, words(crc32(body))]);
}

function words(...values: readonly number[]): Buffer {
  const bytes = Buffer.alloc(4 * values.length);
  values.forEach((value, index) => bytes.writeUInt32BE(value, 4 * index));
  return bytes;
}
