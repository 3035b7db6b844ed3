/** `highwater demo`: runs replication lessons on real processes and checks their claims. */
import { closeSync, openSync, writeFileSync } from 'node:fs';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type Choices, formatChoices } from '../../console/lesson-messages.ts';
import {
  type Command,
  type CommandContext,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { toJson } from '../../lib/command-line/output.ts';
import { detectStyle } from '../recorder/story.ts';
import { type FinishedRun, type LazyLesson, playLesson } from './harness/lesson.ts';
import { reportPage } from './harness/report.ts';
import { removeRunDirectoryOnExit } from './lesson-runner.ts';
import { findLesson, lessons, resolveChoices } from './lesson-table.ts';

const all = 'all';

export const demoCommand: Command = {
  positionals: ['[lesson]'],
  options: [
    {
      name: 'with',
      value: 'NAME=VALUE,…',
      description:
        "Change one of the lesson's choices. Several values are run in turn and compared. Repeatable.",
      repeated: true,
    },
    {
      name: 'record',
      value: 'FILE',
      description: 'Write an HTML file in which to replay the lesson step by step.',
    },
    {
      name: 'times',
      value: 'COUNT',
      description: 'Run this many times and count the passes.',
      default: '1',
    },
    { name: 'stay', description: 'Keep the cluster running after the verdict, until Ctrl-C.' },
    {
      name: 'facts',
      description: 'Print what is recorded as lines of JSON, instead of the narration.',
    },
  ],
  examples: [
    'highwater demo',
    'highwater demo failover',
    'highwater demo isr --record isr.html',
    'highwater demo failover --with failure=crash,freeze --record failover.html',
    'highwater demo all --times 20',
  ],
  async run(context) {
    removeRunDirectoryOnExit();
    const [name] = context.positionals;
    if (name === undefined) return list(context);
    return playAll(context, planRuns(context, name), parseTimes(context));
  },
};

function list({ output }: CommandContext): number {
  output.rows(
    ['lesson', 'claim', 'choices'],
    lessons.map(({ name, summary, choices = [] }) => ({
      lesson: name,
      claim: summary,
      choices: choices.map((choice) => choice.name).join(', '),
    })),
  );
  output.print('');
  output.print('Run one with "highwater demo <lesson>", or all with "highwater demo all".');
  return exitCodes.ok;
}

/** A lesson with one set of choices, and the runs that it has had. */
interface Variant {
  readonly lesson: LazyLesson;
  readonly choices: Choices;
  /** Only the latest run keeps its facts. */
  latest?: FinishedRun;
  passed: number;
  slowestMs: number;
}

/** Returns a variant for every combination of the values in `--with`. */
function planRuns(context: CommandContext, name: string): Variant[] {
  let combinations: Choices[] = [{}];
  for (const text of context.options('with')) {
    const [, choice, values] = /^([^=]+)=(.+)$/.exec(text) ?? [];
    if (choice === undefined || values === undefined)
      throw new UsageError(`--with ${text}: expected NAME=VALUE, such as acks=leader`);
    if (name === all) throw new UsageError('--with requires a single lesson');
    if (combinations.some((known) => Object.hasOwn(known, choice)))
      throw new UsageError(
        `--with ${text}: ${choice} is given twice; separate its values with commas`,
      );
    combinations = combinations.flatMap((known) =>
      [...new Set(values.split(','))].map((value) => ({ ...known, [choice]: value })),
    );
  }
  try {
    return (name === all ? lessons : [findLesson(name)]).flatMap((lesson) =>
      combinations.map((wanted) => ({
        lesson,
        choices: resolveChoices(lesson, wanted),
        passed: 0,
        slowestMs: 0,
      })),
    );
  } catch (caught) {
    throw new UsageError(HighwaterError.from(caught).message);
  }
}

async function playAll(
  context: CommandContext,
  variants: readonly Variant[],
  times: number,
): Promise<number> {
  const isOneLesson = new Set(variants.map(({ lesson }) => lesson)).size === 1 && times === 1;
  const isSingleRun = variants.length === 1 && times === 1;
  for (const [name, isAllowed] of Object.entries({
    record: isOneLesson,
    stay: isSingleRun,
    facts: isSingleRun,
  }))
    if (context.has(name) && !isAllowed)
      throw new UsageError(`--${name} requires a single run of a single lesson`);
  const record = context.option('record');
  // Fail on an unwritable report path before running the lesson.
  if (record !== undefined) closeSync(openSync(record, 'a'));
  for (let round = 0; round < times; round++) {
    for (const variant of variants) {
      if (context.signal.aborted) return exitCodes.interrupted;
      await playOne(context, variant, () => {
        if (record !== undefined && variant === variants.at(-1))
          writeReport(context, record, variants);
      });
    }
  }
  if (!isSingleRun) printSummary(context, variants, times);
  return variants.every(({ passed }) => passed === times) ? exitCodes.ok : exitCodes.checkFailed;
}

async function playOne(
  context: CommandContext,
  variant: Variant,
  onVerdict: () => void,
): Promise<void> {
  const { output, environment, signal } = context;
  const { lesson, choices } = variant;
  const printsFacts = context.has('facts');
  const { verdict } = await playLesson(lesson, {
    choices,
    print: (line) => {
      if (!printsFacts) output.print(line);
    },
    onFact: (fact) => {
      if (printsFacts) void output.write(`${JSON.stringify(fact)}\n`);
    },
    style: detectStyle(output, environment),
    environment,
    signal,
    onVerdict: async (run) => {
      variant.latest = run;
      onVerdict();
      if (context.has('stay')) await waitForInterrupt(context);
    },
  });
  const { outcome, claims, atMs: elapsedMs } = verdict;
  const holds = outcome === 'holds';
  variant.passed += holds ? 1 : 0;
  variant.slowestMs = Math.max(variant.slowestMs, elapsedMs);
  if (output.isJson && !printsFacts)
    await output.write(
      `${toJson({ lesson: lesson.name, choices, holds, outcome, elapsedMs, claims })}\n`,
    );
}

function writeReport({ output }: CommandContext, path: string, variants: readonly Variant[]): void {
  const [first] = variants;
  if (first === undefined) return;
  const runs = variants.map(({ choices, latest }) => ({ choices, facts: latest?.facts ?? [] }));
  writeFileSync(path, reportPage({ lesson: first.lesson, runs }));
  output.print(`Wrote the replay to ${path}`);
}

async function waitForInterrupt({ output, signal }: CommandContext): Promise<void> {
  output.print('');
  output.print('The cluster is still running. Press Ctrl-C to stop it.');
  if (!signal.aborted)
    await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
}

/** Runs of one lesson are also compared by their figures. */
function printSummary(
  { output }: CommandContext,
  variants: readonly Variant[],
  times: number,
): void {
  if (output.isJson) return;
  const isComparison =
    variants.every(({ lesson }) => lesson === variants[0]?.lesson) && times === 1;
  const rows = variants.map(
    ({ lesson, choices, latest, passed, slowestMs }): Record<string, string> => ({
      lesson: `${lesson.name} ${formatChoices(choices)}`.trim(),
      passed: `${passed} of ${times}`,
      ...(isComparison
        ? Object.fromEntries(
            (latest?.facts ?? []).flatMap((fact) =>
              fact.kind === 'figure' ? [[fact.name.toLowerCase(), fact.value] as const] : [],
            ),
          )
        : { slowest: `${(slowestMs / 1_000).toFixed(1)} s` }),
    }),
  );
  output.print('');
  output.rows([...new Set(rows.flatMap((row) => Object.keys(row)))], rows);
}

function parseTimes(context: CommandContext): number {
  const text = context.option('times') ?? '1';
  if (!/^[1-9]\d{0,3}$/.test(text)) throw new UsageError(`--times ${text}: expected 1 to 9999`);
  return Number(text);
}
