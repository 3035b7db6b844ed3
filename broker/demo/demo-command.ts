/** `highwater demo`: lessons in replication, played by real processes, each with a verdict. */
import { closeSync, openSync, writeFileSync } from 'node:fs';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../client/cli/command.ts';
import { toJson } from '../../client/cli/output.ts';
import type { LazyLesson } from './lesson.ts';
import { lessons } from './lesson-table.ts';
import { type LessonOutcome, playLesson } from './play-lesson.ts';
import { reportPage } from './report.ts';
import { lookOf } from './story.ts';

const all = 'all';

export const demoVerb: Command = {
  positionals: ['[lesson]'],
  options: [
    {
      name: 'record',
      value: 'FILE',
      description: 'Write an HTML report with plots and the timeline.',
    },
    { name: 'times', value: 'COUNT', description: 'Play so many times, and count.', default: '1' },
    { name: 'stay', description: 'Keep the cluster after the verdict until Ctrl-C.' },
  ],
  examples: [
    'highwater demo',
    'highwater demo failover',
    'highwater demo isr --record isr.html',
    'highwater demo all --times 20',
  ],
  async run(input) {
    const [name] = input.positionals;
    if (name === undefined) return list(input);
    const chosen = name === all ? lessons : lessons.filter((lesson) => lesson.name === name);
    if (chosen.length === 0)
      throw new UsageError(
        `no lesson ${JSON.stringify(name)}; there are ${lessons.map((one) => one.name).join(', ')}, all`,
      );
    return playAll(input, chosen, timesOf(input));
  },
};

function list({ output }: CommandContext): number {
  output.rows(
    ['lesson', 'claim'],
    lessons.map(({ name, summary }) => ({ lesson: name, claim: summary })),
  );
  output.print('');
  output.print('highwater demo <lesson> plays one, highwater demo all plays them all.');
  return exitCodes.ok;
}

async function playAll(
  input: CommandContext,
  chosen: readonly LazyLesson[],
  times: number,
): Promise<number> {
  const isOne = chosen.length === 1 && times === 1;
  for (const name of ['record', 'stay'])
    if (input.has(name) && !isOne) throw new UsageError(`--${name} takes one lesson, played once`);
  const record = input.option('record');
  // A place that cannot be written is told before the lesson, not behind it.
  if (record !== undefined) closeSync(openSync(record, 'a'));
  const tally = new Map(chosen.map(({ name }) => [name, { held: 0, slowestMs: 0 }]));
  for (let round = 0; round < times; round++) {
    for (const lazy of chosen) {
      if (input.signal.aborted) return exitCodes.interrupted;
      const outcome = await playOne(input, lazy);
      const kept = tally.get(lazy.name);
      if (kept === undefined) continue;
      kept.held += outcome.holds ? 1 : 0;
      kept.slowestMs = Math.max(kept.slowestMs, outcome.elapsedMs);
    }
  }
  if (!isOne) summary(input, tally, times);
  const isGood = [...tally.values()].every(({ held }) => held === times);
  return isGood ? exitCodes.ok : exitCodes.checkFailed;
}

async function playOne(input: CommandContext, lazy: LazyLesson): Promise<LessonOutcome> {
  const { output, environment, signal } = input;
  const outcome = await playLesson(lazy, {
    say: (line) => output.print(line),
    look: lookOf(output, environment),
    environment,
    signal,
    onVerdict: async (told) => {
      const record = input.option('record');
      if (record !== undefined) {
        writeFileSync(record, reportPage(told));
        output.print(`The report: ${record}`);
      }
      if (input.has('stay')) await lingering(input);
    },
  });
  if (output.isJson) {
    const { lesson, holds, elapsedMs, claims } = outcome;
    await output.write(`${toJson({ lesson, holds, elapsedMs, claims })}\n`);
  }
  return outcome;
}

async function lingering({ output, signal }: CommandContext): Promise<void> {
  output.print('');
  output.print('The cluster goes on. Ctrl-C stops it.');
  if (!signal.aborted)
    await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
}

function summary(
  { output }: CommandContext,
  tally: ReadonlyMap<string, { readonly held: number; readonly slowestMs: number }>,
  times: number,
): void {
  if (output.isJson) return;
  output.print('');
  output.rows(
    ['lesson', 'held', 'slowest'],
    [...tally].map(([lesson, { held, slowestMs }]) => ({
      lesson,
      held: `${held} of ${times}`,
      slowest: `${(slowestMs / 1_000).toFixed(1)} s`,
    })),
  );
}

function timesOf(input: CommandContext): number {
  const text = input.option('times') ?? '1';
  if (!/^[1-9]\d{0,3}$/.test(text)) throw new UsageError(`--times ${text}: expected 1 to 9999`);
  return Number(text);
}
