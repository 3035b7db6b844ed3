import { readFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { FileHandle } from '../../../../broker/storage/disk/file-system.ts';
import { InlineIo } from '../../../../broker/storage/disk/inline-io.ts';
import { nodeFileSystem } from '../../../../broker/storage/disk/node-file-system.ts';
import { scratch } from '../../../proto/runtime/node/scratch.ts';

const small = [Buffer.from('in'), Buffer.from('line')];

describe('synchronous fast path for file writes on a real disk', () => {
  /** Opens `count` files, attempts a write to each, and returns the first. */
  async function openFiles(count: number, maxBytes: number, mode: 'read' | 'write' = 'write') {
    const { root, dispose } = await scratch();
    const fs = nodeFileSystem({ maxInlineBytes: maxBytes });
    const files: FileHandle[] = [];
    for (let at = 0; at < count; at++) files.push(await fs.open(`${root}/${at}`, 'create'));
    const file = await fs.open(`${root}/0`, mode);
    onTestFinished(async () => {
      for (const handle of [file, ...files]) await handle.close();
      await dispose();
    });
    for (const handle of [file, ...files]) handle.tryWriteInline?.([Buffer.alloc(maxBytes + 1)], 0);
    return { file, path: `${root}/0` };
  }

  test.each([
    { which: 'a small write among many files', count: 40, maxBytes: 6, isInline: true },
    { which: 'a small write among few files', count: 10, maxBytes: 6, isInline: true },
    { which: 'a write above the limit', count: 40, maxBytes: 5, isInline: false },
  ])('$which is written synchronously: $isInline', async ({ count, maxBytes, isInline }) => {
    const { file, path } = await openFiles(count, maxBytes);
    expect(file.tryWriteInline?.(small, 0)).toBe(isInline ? 6 : 0);
    expect(readFileSync(path, 'utf8')).toBe(isInline ? 'inline' : '');
  });

  test.each([
    { count: 40, written: 100_000 },
    { count: 10, written: 0 },
  ])(
    'writes $written of 100000 bytes synchronously among $count files',
    async ({ count, written }) => {
      const { file } = await openFiles(count, 100_000);
      expect(file.tryWriteInline?.([Buffer.alloc(100_000)], 0)).toBe(written);
    },
  );

  test('returns 0 on failure and leaves the error to the asynchronous write', async () => {
    const { file, path } = await openFiles(40, 6, 'read');
    expect(file.tryWriteInline?.(small, 0)).toBe(0);
    const failure = { errno: 'EBADF', operation: 'write', path };
    await expect(file.write(small, 0)).rejects.toMatchObject(failure);
  });
});

describe('synchronous fast path for file writes on a slow disk', () => {
  const hourMs = 3_600_000;

  /** Simulates a write every 10 ms for an hour. Counts the inlined ones and the time they block. */
  function simulateHour(durationMs: (write: number) => number) {
    let nowMs = 0;
    const inline = new InlineIo({ now: () => nowMs }, 100);
    const counts = { due: 0, inlined: 0, blockedMs: 0 };
    for (; nowMs < hourMs; nowMs += 10, counts.due++) {
      if (!inline.allowsWrite(small, 100)) continue;
      const ms = durationMs(counts.inlined++);
      inline.writes.timed(() => (nowMs += ms));
      counts.blockedMs += ms;
    }
    return counts;
  }

  test.each([2, 10, 200, 5_000])(
    'blocks the event loop for under 1 percent of the time when writes take %i ms',
    (ms) => {
      const { inlined, blockedMs } = simulateHour(() => ms);
      expect(blockedMs).toBeLessThan(hourMs / 100);
      expect(inlined, 'inlining resumes after the cooldown').toBeGreaterThan(1);
    },
  );

  test('stays enabled when the process is only occasionally preempted', () => {
    const { due, inlined } = simulateHour((write) => (write % 20 === 0 ? 12 : 0.1));
    expect(inlined).toBe(due);
  });
});
