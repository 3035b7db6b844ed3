/** `highwater cluster health`: one verdict and an exit code, for people and scripts. */

import { describeAge } from '../../../client/admin/backup-admin.ts';
import type { ClusterHealth } from '../../../client/admin/health.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { integerOption } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  type CommandContext,
  commandClock,
  exitCodes,
  UsageError,
} from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { pollIntervalMs } from '../../lib/command-line/progress.ts';

type Verdict = Pick<ClusterHealth, 'status' | 'problems' | 'notes' | 'backup'>;

const outcomes = {
  healthy: { exitCode: exitCodes.ok, headline: 'The cluster is healthy.' },
  unknown: { exitCode: exitCodes.unreachable, headline: 'The health of the cluster is unknown.' },
  degraded: { exitCode: exitCodes.checkFailed, headline: 'The cluster needs attention.' },
  unavailable: { exitCode: exitCodes.unavailable, headline: 'The cluster is unavailable.' },
};

export const clusterHealthCommand: Command = {
  options: [
    { name: 'watch', description: 'Keep checking, and print every change.' },
    { name: 'wait', description: 'Keep checking until the cluster is healthy.' },
    {
      name: 'wait-timeout',
      value: 'MS',
      description: 'How long --wait starts new checks.',
      default: '60000',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster health',
    'highwater cluster health --wait --wait-timeout 300000',
    'highwater cluster health --watch --json',
  ],
  async run(context) {
    const report = createReporter(context);
    // The outer loop waits for a cluster that is not up yet. A connected client reconnects itself.
    return repeat(context, report, () =>
      withClient(
        context,
        ({ admin }) =>
          repeat(context, report, async () =>
            report(await admin.health({ signal: context.signal })),
          ),
        { needsMetadata: false },
      ),
    );
  },
};

/** Prints a verdict if it is new. Returns the exit code, or undefined to check again. */
type Reporter = (verdict: Verdict) => number | undefined;

function createReporter(context: CommandContext): Reporter {
  const { output } = context;
  const [isWatching, isWaiting] = [context.has('watch'), context.has('wait')];
  if (isWatching && isWaiting) throw new UsageError('--watch cannot be combined with --wait');
  if (context.has('wait-timeout') && !isWaiting)
    throw new UsageError('--wait-timeout requires --wait');
  const clock = commandClock(context);
  const waitMs = isWaiting ? (integerOption(context, 'wait-timeout', 0) ?? 0) : 0;
  const deadlineMs = clock.now() + waitMs;
  let previous = '';
  return ({ status, problems, notes, backup }) => {
    const isFinal = !isWatching && (status === 'healthy' || clock.now() >= deadlineMs);
    const text = [outcomes[status].headline, ...problems, ...notes].join('\n  ');
    // An age that grows is no news.
    const news = text.replace(/ is \d+ \w+ old/, '');
    if (news === previous && !isFinal) return undefined;
    previous = news;
    const time = new Date(clock.wall()).toISOString();
    const ageMs = backup?.ageMs;
    const isAgeShown = ageMs === undefined || news !== text;
    const age = isAgeShown
      ? ''
      : `\n  The newest complete recovery point is ${describeAge(ageMs)} old.`;
    if (isWaiting && !isFinal) output.note(`Waiting: ${[...problems, ...notes].join(' ')}`);
    else if (output.isJson)
      output.value({ time, status, problems, notes, ...(backup && { recoveryPointAgeMs: ageMs }) });
    else output.print(`${isWatching ? `${time}  ` : ''}${text}${age}`);
    return isFinal ? outcomes[status].exitCode : undefined;
  };
}

/** Runs `check` until it yields an exit code. A cluster that cannot be reached is `unknown`. */
async function repeat(
  context: CommandContext,
  report: Reporter,
  check: () => Promise<number | undefined>,
): Promise<number> {
  for (;;) {
    const code = await check().catch((caught: unknown) => {
      if (!(caught instanceof HighwaterError) || !caught.retriable) throw caught;
      if (caught.details['forked'] !== undefined)
        return report({ status: 'unavailable', problems: [caught.message], notes: [] });
      return report({
        status: 'unknown',
        problems: [`No broker reported: ${caught.message} [${caught.code}].`],
        notes: [],
      });
    });
    if (code !== undefined) return code;
    await sleep(commandClock(context), pollIntervalMs, context.signal);
  }
}
