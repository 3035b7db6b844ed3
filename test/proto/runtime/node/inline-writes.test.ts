import { readFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { FileHandle } from '../../../../proto/runtime/file-system.ts';
import { InlineWrites } from '../../../../proto/runtime/node/inline-writes.ts';
import { nodeFileSystem } from '../../../../proto/runtime/node/node-file-system.ts';
import { scratch } from './scratch.ts';

const small = [Buffer.from('in'), Buffer.from('line')];

describe('on a real disk', () => {
  /** The first of so many files, after each of them had its turn. */
  async function firstOf(count: number, inlineBytesMax: number, mode: 'read' | 'write' = 'write') {
    const { root, dispose } = await scratch();
    const fs = nodeFileSystem({ maxInlineBytes: inlineBytesMax });
    const files: FileHandle[] = [];
    for (let at = 0; at < count; at++) files.push(await fs.open(`${root}/${at}`, 'create'));
    const file = await fs.open(`${root}/0`, mode);
    onTestFinished(async () => {
      for (const one of [file, ...files]) await one.close();
      await dispose();
    });
    for (const one of [file, ...files]) one.tryWriteInline?.(small, 0);
    return { file, path: `${root}/0` };
  }

  test.each([
    { which: 'one of many files', count: 40, bytesMax: 6, isInline: true },
    { which: 'one of few files', count: 10, bytesMax: 6, isInline: false },
    { which: 'one of many that is too large', count: 40, bytesMax: 5, isInline: false },
  ])('a write to $which is inline: $isInline', async ({ count, bytesMax, isInline }) => {
    const { file, path } = await firstOf(count, bytesMax);
    expect(file.tryWriteInline?.(small, 0)).toBe(isInline ? 6 : 0);
    expect(readFileSync(path, 'utf8')).toBe(isInline ? 'inline' : '');
  });

  test('an inline write that fails leaves it to the usual one to say why', async () => {
    const { file, path } = await firstOf(40, 6, 'read');
    expect(file.tryWriteInline?.(small, 0)).toBe(0);
    const failure = { errno: 'EBADF', operation: 'write', path };
    await expect(file.write(small, 0)).rejects.toMatchObject(failure);
  });
});

describe('where writes take time', () => {
  const hourMs = 3_600_000;

  /** An hour in which a write is due every 10 ms: how many were inline, and what the loop lost by them. */
  function hourOf(msOf: (write: number) => number) {
    let nowMs = 0;
    const inline = new InlineWrites({ now: () => nowMs }, 100);
    const counts = { due: 0, made: 0, lostMs: 0 };
    for (; nowMs < hourMs; nowMs += 10, counts.due++) {
      if (!inline.allows(small, 100)) continue;
      const ms = msOf(counts.made++);
      inline.timed(() => (nowMs += ms));
      counts.lostMs += ms;
    }
    return counts;
  }

  test.each([2, 10, 200, 5_000])('a disk that takes %i ms costs a hundredth of the time', (ms) => {
    const { made, lostMs } = hourOf(() => ms);
    expect(lostMs).toBeLessThan(hourMs / 100);
    expect(made, 'it is tried again').toBeGreaterThan(1);
  });

  test('a process that is put aside now and then goes on', () => {
    const { due, made } = hourOf((write) => (write % 20 === 0 ? 12 : 0.1));
    expect(made).toBe(due);
  });
});
