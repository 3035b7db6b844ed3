/** `highwater schedule list`. */
import { type Command, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';
import { formatTime, toCell } from './jobs.ts';

export const scheduleListCommand: Command = {
  options: [
    {
      name: 'state-topic',
      value: 'TOPIC',
      description: 'List only the schedules with this stateTopic, even if none of them is running.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater schedule list',
    "highwater schedule list --json | jq 'select(.instances == 0).name'",
  ],
  run: (context) =>
    withClient(context, async ({ schedules }) => {
      const { signal, output } = context;
      const found = await schedules.list({ stateTopic: context.option('state-topic'), signal });
      output.rows(
        ['name', 'cron', 'timeZone', 'topic', 'lastAt', 'nextAt', 'instances'],
        found.map((schedule) =>
          output.isJson
            ? { ...schedule }
            : {
                ...schedule,
                ...Object.fromEntries(
                  (['cron', 'timeZone', 'topic'] as const).map((name) => [
                    name,
                    toCell(schedule[name]),
                  ]),
                ),
                lastAt: formatTime(schedule.lastAt),
                nextAt: formatTime(schedule.nextAt),
              },
        ),
      );
      return exitCodes.ok;
    }),
};
