import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { afterEach, expect, test } from 'vitest';

const lines = 1_000;

let program: ReturnType<typeof logMuch> | undefined;
afterEach(() => program?.kill('SIGKILL'));

/** A process that logs more than a pipe holds, and ends at once. Like the command, it is built and has looked at its standard error. */
function logMuch(end: string) {
  const module = new URL('../../../../dist/proto/runtime/node/pino-logger.js', import.meta.url)
    .href;
  const script = `const { pinoLogger } = await import(${JSON.stringify(module)});
    process.stderr.on('error', () => undefined);
    const { logger, flush } = pinoLogger('info');
    for (let at = 0; at < ${lines}; at++) logger.info('line', 'x'.repeat(1_000), { at });
    ${end}`;
  const args = ['--input-type=module', '-e', script];
  return spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'pipe'] });
}

test.each(['flush(); process.exit(7);', 'process.exit(7);', 'process.exitCode = 7;'])(
  'every line is written before the process ends: %s',
  async (end) => {
    program = logMuch(end);
    const [written, ended] = await Promise.all([text(program.stderr), once(program, 'exit')]);
    const found = written
      .trim()
      .split('\n')
      .map((line) => (JSON.parse(line) as { at: number }).at);
    expect(found.toSorted((a, b) => a - b)).toEqual(Array.from({ length: lines }, (_, at) => at));
    expect(ended).toEqual([7, null]);
  },
);

test.each(['flush(); process.exit(7);', 'process.exitCode = 7;'])(
  'a process ends although whoever reads its log has stopped: %s',
  async (end) => {
    program = logMuch(end);
    expect(await once(program, 'exit')).toEqual([7, null]);
  },
);
