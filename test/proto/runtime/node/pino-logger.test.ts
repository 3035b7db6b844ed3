import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { afterEach, describe, expect, test } from 'vitest';
import type { LogThreshold } from '../../../../proto/runtime/logger.ts';
import { loggerTo } from '../../../../proto/runtime/node/pino-logger.ts';

describe('pino logger', () => {
  test('writes one JSON line for each event, with ids, levels and exact 64-bit numbers', () => {
    const lines: string[] = [];
    const logger = loggerTo({ write: (line: string) => lines.push(line) }, { level: 'info' });
    logger.debug('hidden', 'Below the level.');
    logger
      .with({ nodeId: 1 })
      .info('leader-elected', 'A leader was elected.', { epoch: 2n ** 60n });
    logger.error('storage-failed', 'The disk failed.', { error: new Error('EIO') });
    expect(lines).toHaveLength(2);
    expect(lines[0]).toContain('"epoch":1152921504606846976');
    const expected = { level: 'info', nodeId: 1, event: 'leader-elected' };
    expect(JSON.parse(lines[0] ?? '')).toMatchObject(expected);
    expect(JSON.parse(lines[1] ?? '')).toMatchObject({ level: 'error', error: { message: 'EIO' } });
  });

  test('applies a new level to child loggers that already exist', () => {
    const lines: string[] = [];
    const threshold: LogThreshold = { level: 'silent' };
    const child = loggerTo({ write: (line: string) => lines.push(line) }, threshold)
      .with({ a: 1 })
      .with({ b: 2 });
    child.error('hidden', 'Silent.');
    threshold.level = 'debug';
    child.debug('shown', 'At the level.');
    expect(lines).toEqual([expect.stringContaining('shown')]);
  });

  test('logs an error type by its name property, not its class name', () => {
    class Renamed extends RangeError {}
    const lines: string[] = [];
    const logger = loggerTo({ write: (line: string) => lines.push(line) }, { level: 'info' });
    logger.error('node-failed', 'It failed.', { error: new Renamed('far') });
    const { error } = JSON.parse(lines[0] ?? '') as { readonly error: unknown };
    expect(error).toMatchObject({ type: 'RangeError', message: 'far' });
    expect(error).toHaveProperty('stack');
  });
});

const lineCount = 1_000;

describe('logging to stderr', () => {
  let program: ReturnType<typeof spawnLogger> | undefined;
  afterEach(() => program?.kill('SIGKILL'));

  /**
   * Spawns a process that logs more than a pipe holds and exits immediately. Like the real command,
   * it runs compiled code and has accessed `process.stderr`.
   */
  function spawnLogger(end: string) {
    const module = new URL('../../../../dist/proto/runtime/node/pino-logger.js', import.meta.url)
      .href;
    const script = `const { pinoLogger } = await import(${JSON.stringify(module)});
    process.stderr.on('error', () => undefined);
    const { logger, flush } = pinoLogger({ level: 'info' });
    for (let at = 0; at < ${lineCount}; at++) logger.info('line', 'x'.repeat(1_000), { at });
    ${end}`;
    const args = ['--input-type=module', '-e', script];
    return spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  }

  test.each(['flush(); process.exit(7);', 'process.exit(7);', 'process.exitCode = 7;'])(
    'writes every line before the process exits: %s',
    async (end) => {
      program = spawnLogger(end);
      const [written, ended] = await Promise.all([text(program.stderr), once(program, 'exit')]);
      const found = written
        .trim()
        .split('\n')
        .map((line) => (JSON.parse(line) as { at: number }).at);
      expect(found.toSorted((a, b) => a - b)).toEqual(
        Array.from({ length: lineCount }, (_, at) => at),
      );
      expect(ended).toEqual([7, null]);
    },
  );

  test.each(['flush(); process.exit(7);', 'process.exitCode = 7;'])(
    'lets the process exit even if the log reader has stalled: %s',
    { tags: 'slow' },
    async (end) => {
      program = spawnLogger(end);
      expect(await once(program, 'exit')).toEqual([7, null]);
    },
  );
});
