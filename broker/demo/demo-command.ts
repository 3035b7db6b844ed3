/** `highwater demo`: runs replication lessons on real processes and checks their claims. */
import { closeSync, openSync, writeFileSync } from 'node:fs';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../client/cli/command.ts';
import { toJson } from '../../client/cli/output.ts';
import { type LazyLesson, type LessonOutcome, playLesson } from './lesson.ts';
import { lessons } from './lesson-table.ts';
import { reportPage } from './report.ts';
import { detectStyle } from './story.ts';

const all = 'all';

export const demoCommand: Command = {
  positionals: ['[lesson]'],
  options: [
    {
      name: 'record',
      value: 'FILE',
      description: 'Write an HTML report with plots and the timeline.',
    },
    {
      name: 'times',
      value: 'COUNT',
      description: 'Run this many times and count the passes.',
      default: '1',
    },
    { name: 'stay', description: 'Keep the cluster running after the verdict, until Ctrl-C.' },
  ],
  examples: [
    'highwater demo',
    'highwater demo failover',
    'highwater demo isr --record isr.html',
    'highwater demo all --times 20',
  ],
  async run(context) {
    const [name] = context.positionals;
    if (name === undefined) return list(context);
    const chosen = name === all ? lessons : lessons.filter((lesson) => lesson.name === name);
    if (chosen.length === 0)
      throw new UsageError(
        `unknown lesson ${JSON.stringify(name)}; expected one of ${lessons.map((lesson) => lesson.name).join(', ')}, all`,
      );
    return playAll(context, chosen, parseTimes(context));
  },
};

function list({ output }: CommandContext): number {
  output.rows(
    ['lesson', 'claim'],
    lessons.map(({ name, summary }) => ({ lesson: name, claim: summary })),
  );
  output.print('');
  output.print('Run one with "highwater demo <lesson>", or all with "highwater demo all".');
  return exitCodes.ok;
}

async function playAll(
  context: CommandContext,
  chosen: readonly LazyLesson[],
  times: number,
): Promise<number> {
  const isSingleRun = chosen.length === 1 && times === 1;
  for (const name of ['record', 'stay'])
    if (context.has(name) && !isSingleRun)
      throw new UsageError(`--${name} requires a single run of a single lesson`);
  const record = context.option('record');
  // Fail on an unwritable report path before running the lesson.
  if (record !== undefined) closeSync(openSync(record, 'a'));
  const tally = new Map(chosen.map(({ name }) => [name, { passed: 0, slowestMs: 0 }]));
  for (let round = 0; round < times; round++) {
    for (const lazy of chosen) {
      if (context.signal.aborted) return exitCodes.interrupted;
      const outcome = await playOne(context, lazy);
      const entry = tally.get(lazy.name);
      if (entry === undefined) continue;
      entry.passed += outcome.holds ? 1 : 0;
      entry.slowestMs = Math.max(entry.slowestMs, outcome.elapsedMs);
    }
  }
  if (!isSingleRun) printSummary(context, tally, times);
  const allPassed = [...tally.values()].every(({ passed }) => passed === times);
  return allPassed ? exitCodes.ok : exitCodes.checkFailed;
}

async function playOne(context: CommandContext, lazy: LazyLesson): Promise<LessonOutcome> {
  const { output, environment, signal } = context;
  const outcome = await playLesson(lazy, {
    print: (line) => output.print(line),
    style: detectStyle(output, environment),
    environment,
    signal,
    onVerdict: async (result) => {
      const record = context.option('record');
      if (record !== undefined) {
        writeFileSync(record, reportPage(result));
        output.print(`Wrote the report to ${record}`);
      }
      if (context.has('stay')) await waitForInterrupt(context);
    },
  });
  if (output.isJson) {
    const { lesson, holds, elapsedMs, claims } = outcome;
    await output.write(`${toJson({ lesson, holds, elapsedMs, claims })}\n`);
  }
  return outcome;
}

async function waitForInterrupt({ output, signal }: CommandContext): Promise<void> {
  output.print('');
  output.print('The cluster is still running. Press Ctrl-C to stop it.');
  if (!signal.aborted)
    await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
}

function printSummary(
  { output }: CommandContext,
  tally: ReadonlyMap<string, { readonly passed: number; readonly slowestMs: number }>,
  times: number,
): void {
  if (output.isJson) return;
  output.print('');
  output.rows(
    ['lesson', 'passed', 'slowest'],
    [...tally].map(([lesson, { passed, slowestMs }]) => ({
      lesson,
      passed: `${passed} of ${times}`,
      slowest: `${(slowestMs / 1_000).toFixed(1)} s`,
    })),
  );
}

function parseTimes(context: CommandContext): number {
  const text = context.option('times') ?? '1';
  if (!/^[1-9]\d{0,3}$/.test(text)) throw new UsageError(`--times ${text}: expected 1 to 9999`);
  return Number(text);
}
