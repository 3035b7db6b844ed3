/** `highwater cluster log-level`: shows or changes the log level of running nodes. */
import { logLevels } from '../../../proto/runtime/logger.ts';
import { parseNodeList } from '../../lib/command-line/arguments.ts';
import { type Command, exitCodes, UsageError } from '../../lib/command-line/command.ts';
import { clusterOptions, withClient } from '../../lib/command-line/connection.ts';

const choices = [...logLevels, 'reset'] as const;

export const clusterLogLevelCommand: Command = {
  positionals: ['[level]'],
  options: [
    {
      name: 'node',
      value: 'ID,…',
      description:
        'Only these nodes or shards (default: all). A new level lasts until they restart.',
    },
    ...clusterOptions,
  ],
  examples: [
    'highwater cluster log-level',
    'highwater cluster log-level debug --node 3,3001',
    'highwater cluster log-level reset',
  ],
  async run(context) {
    const { output, signal } = context;
    const [given] = context.positionals;
    const level = choices.find((choice) => choice === given);
    if (level !== given)
      throw new UsageError(`level ${JSON.stringify(given)}: expected one of ${choices.join(', ')}`);
    const list = context.option('node');
    const options = { signal, ...(list !== undefined && { nodes: parseNodeList(list, '--node') }) };
    const results = await withClient(
      context,
      ({ admin }) =>
        level === undefined ? admin.logLevels(options) : admin.setLogLevel(level, options),
      { needsMetadata: false },
    );
    output.rows(
      ['nodeId', 'level'],
      results.map((result) => ({ ...result, error: result.error?.message })),
    );
    const failed = results.filter(({ error }) => error !== undefined);
    for (const { nodeId, error } of failed)
      output.note(`No result from node ${nodeId}: ${error?.message}`);
    return failed.length === 0 ? exitCodes.ok : exitCodes.failed;
  },
};
