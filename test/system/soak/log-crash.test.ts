/**
 * Kills a process that writes to real logs at random moments, including during startup. Recovery
 * must always succeed and keep everything reported as stored. The `lossy` mode also discards
 * unflushed data.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { bundleProgram } from '../../support/bundle-program.ts';

const kills = Number(process.env['KILLS'] ?? 100);
const seed = process.env['SEED'] ?? '1';
const writer = await bundleProgram(
  fileURLToPath(new URL('./log-crash-writer.ts', import.meta.url)),
);
let root = '';

beforeAll(() => {
  root = mkdtempSync(join(tmpdir(), 'highwater-log-crash-'));
});
afterAll(() => rmSync(root, { recursive: true, force: true }));

/** The lower bound on a log's end offset after recovery. */
interface ExpectedLog {
  stored: number;
  /** Set during a truncation, which may remove offsets already reported as stored. */
  truncatingTo: number | undefined;
}

/** Runs the writer, kills it after `ms` and returns its output lines. */
function runUntilKilled(args: readonly string[], ms: number): Promise<string[]> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [writer, ...args], {
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    let text = '';
    let timer: NodeJS.Timeout | undefined;
    child.stdout.on('data', (part: Buffer) => {
      text += part.toString();
      // Time from the first output, because module loading takes longer than recovery.
      timer ??= setTimeout(() => child.kill('SIGKILL'), ms);
    });
    // Generous, so that a slow start on a busy machine does not fail the test.
    const watchdog = setTimeout(() => child.kill('SIGKILL'), 120_000);
    child.on('error', reject);
    child.on('close', (_, signal) => {
      clearTimeout(timer);
      clearTimeout(watchdog);
      const lines = text.slice(0, text.lastIndexOf('\n') + 1).split('\n');
      if (signal === 'SIGKILL' && text.length > 0) resolve(lines);
      else reject(new Error(`the writer exited unexpectedly: ${lines.slice(-5).join(' | ')}`));
    });
  });
}

function checkOutput(expected: Map<number, ExpectedLog>, lines: readonly string[]): void {
  for (const line of lines) {
    const [event = '', partition = '', value = '', endOffset = ''] = line.split(' ');
    const log = expected.getOrInsert(Number(partition), { stored: 0, truncatingTo: undefined });
    const least = Math.min(log.stored, log.truncatingTo ?? log.stored);
    if (event === 'end') {
      expect(Number(endOffset), `log ${partition} after a start`).toBeGreaterThanOrEqual(least);
      log.stored = Number(endOffset);
      log.truncatingTo = undefined;
    } else if (event === 'stored') log.stored = Number(value);
    else if (event === 'truncating') log.truncatingTo = Math.max(0, Number(value) - 3);
    else if (event === 'truncated') {
      log.stored = Number(value);
      log.truncatingTo = undefined;
    } else if (event === 'fatal') throw new Error(line);
  }
}

describe.each(['kill', 'lossy'])('log recovery after SIGKILL (%s)', (mode) => {
  test(`keeps every stored record across ${kills} kills`, { timeout: 900_000 }, async () => {
    const random = new SeededRandom(`${seed} ${mode}`);
    const path = join(root, mode);
    const expected = new Map<number, ExpectedLog>();
    let running = 0;
    for (let run = 0; run < kills; run++) {
      const lines = await runUntilKilled([path, mode, `${seed}-${run}`], random.below(250));
      checkOutput(expected, lines);
      if (lines.includes('running')) running++;
    }
    expect(running).toBeGreaterThan(kills / 2);
    let stored = 0;
    for (const log of expected.values()) stored += log.stored;
    expect(stored).toBeGreaterThan(100);
  });
});
