/** `highwater cluster repair-coordinator`: discards the records that keep a coordinator from loading. */

import { partitionArgument } from '../../lib/command-line/arguments.ts';
import { type Command, exitCodes } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';

export const clusterRepairCoordinatorCommand: Command = {
  positionals: ['<topic/partition>'],
  options: [
    {
      name: 'accept-loss',
      description:
        'Discard the unreadable or damaged records for good. Without this, they are only listed.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster repair-coordinator __groups/3',
    'highwater cluster repair-coordinator __groups/3 --accept-loss',
  ],
  async run(context) {
    const { output, signal } = context;
    const [name = ''] = context.positionals;
    const target = partitionArgument(context);
    const acceptLoss = context.has('accept-loss');
    const { records, count, consequences } = await withClient(context, ({ admin }) =>
      admin.repairCoordinator(target, { acceptLoss, signal }),
    );
    if (count === 0) {
      output.note(`The coordinator of ${name} has loaded, and needs no repair.`);
      return exitCodes.ok;
    }
    output.rows(
      ['offset', 'subject', 'reason'],
      records.map((record) => ({ ...record })),
    );
    for (const sentence of consequences) output.note(sentence);
    const found = `${count} unreadable ${count === 1 ? 'record or range' : 'records or ranges'}`;
    output.note(
      acceptLoss
        ? `Discarded ${found}. The coordinator of ${name} has loaded.`
        : `${name} has ${found}. Nothing has been changed. To discard them, run again with --accept-loss.`,
    );
    return acceptLoss ? exitCodes.ok : exitCodes.checkFailed;
  },
};
