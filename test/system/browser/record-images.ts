/**
 * Regenerates the docs' images: a failover in the lab as an animated PNG, and a real cluster's
 * overview and partition after a fault. Run it with `npm run docs:images`.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { crc32 } from '@node-rs/crc32';
import { chromium, type Page } from 'playwright-core';
import { packageVersion } from '../../../proto/runtime/node/package-files.ts';
import { encodeScenario } from '../../../tools/demo/lab/page/core/scenarios.ts';
import { defaultScenario } from '../../../tools/demo/lab/scenario.ts';
import { scratch } from '../../proto/runtime/node/scratch.ts';
import { root } from '../../support/repository.ts';
import { startDev } from './dev-process.ts';
import { settle } from './lab-page.ts';
import { press } from './open-browser.ts';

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
    viewport: { width: 1366, height: 800 },
    colorScheme: 'light',
    // Messages are then drawn in the middle of their links.
    reducedMotion: 'reduce',
  });
  writeFileSync(join(images, 'failover.png'), animate(await recordFailover(page)));
  await page.setViewportSize({ width: 1440, height: 1100 });
  await page.goto(dev.consoleUrl);
  await killLeader(page);
  await page.screenshot({ path: join(images, 'overview.png') });
  await page.setViewportSize({ width: 1440, height: 900 });
  await press(page, 'Recover all nodes');
  await press(page, 'Shrink the ISR');
  await page.locator('[data-partition="sample-orders/0"]').click();
  await page.getByText('has fallen behind').first().waitFor();
  await page.getByText(/slowest replica 1\d\d/).waitFor();
  await page.screenshot({ path: join(images, 'partition.png') });
} finally {
  await browser.close();
  await dev.interrupt();
  await directory.dispose();
}

async function recordFailover(page: Page): Promise<Frame[]> {
  const actions = [
    { kind: 'send', atMs: 0 },
    { kind: 'send', atMs: 20 },
  ] as const;
  const scenario = encodeScenario({ ...defaultScenario(packageVersion()), actions, endMs: 100 });
  await page.goto(`${dev.consoleUrl}/console/lab.html#scenario=${scenario}`);
  await settle(page);
  const frames: Frame[] = [];
  // Leaves out the settings and the player.
  const clip = { x: 328, y: 44, width: 1038, height: 648 };
  /** Presses the button until the explanation matches, and keeps that frame. */
  const step = async (button: string, explanation: RegExp, durationMs: number): Promise<void> => {
    for (let presses = 0; presses < 50; presses++) {
      await page.getByRole('button', { name: button, exact: true }).dispatchEvent('click');
      await settle(page);
      if (explanation.test(await page.locator('.lab-why').innerText()))
        return void frames.push({ png: await page.screenshot({ clip }), durationMs });
    }
    throw new Error(`the lab never explained ${explanation}`);
  };
  const write = async (name: string): Promise<void> => {
    await step('Send a record', new RegExp(`sends record ${name}`), 900);
    await step('Next message', new RegExp(`copies record ${name}`), 900);
    await step('Next message', /has stored/, 900);
    await step('Next event', new RegExp(`Record ${name} is acknowledged`), 1_500);
  };
  await write('C');
  await step('Crash', /crashes/, 1_500);
  await step('Next event', /The ISR shrinks/, 2_000);
  await step('Next message', /for the election/, 1_500);
  await step('Next event', /is elected/, 2_500);
  await write('D');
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
