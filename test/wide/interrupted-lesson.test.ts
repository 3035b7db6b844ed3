/** `highwater demo`, interrupted in the middle of a lesson. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdir } from 'node:fs/promises';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished } from 'vitest';
import { scratch } from '../proto/runtime/node/scratch.ts';
import { builtCommand } from '../support/built-command.ts';

it.each([
  ['sends all it can', 'scale', 'Each node accepts'],
  ['has records that nobody acknowledges', 'async-loss', 'One record is sent'],
])(
  'a lesson that %s ends at Ctrl-C, and leaves nothing',
  async (_, lesson, said) => {
    const { root, dispose } = await scratch();
    onTestFinished(dispose);
    const env = { ...process.env, TMPDIR: root };
    const demo = spawn(process.execPath, [builtCommand, 'demo', lesson], { env });
    onTestFinished(() => void demo.kill('SIGKILL'));
    await new Promise<void>((resolve) => {
      createInterface(demo.stdout).on('line', (line) => {
        if (line.includes(said)) resolve();
      });
    });
    demo.kill('SIGINT');
    // Sooner than a producer gives up by default.
    expect(await once(demo, 'exit', { signal: AbortSignal.timeout(9_000) })).toEqual([130, null]);
    expect(await readdir(root)).toEqual([]);
  },
  90_000,
);
