/** `highwater completion`: a script that lets a shell complete verbs and options. */

import { type Command, exitCodes, UsageError } from '../command.ts';
import { type LazyCommand, loadCommand } from '../command-line.ts';
import { completionScript, shells } from '../completion.ts';

/** The verb, over the table that it is itself a part of. */
export function completionCommand(verbs: readonly LazyCommand[]): Command {
  return {
    positionals: ['<shell>'],
    options: [],
    examples: [
      'source <(highwater completion bash)',
      'source <(highwater completion zsh)',
      'highwater completion fish | source',
    ],
    async run({ positionals, output }) {
      const shell = shells.find((one) => one === positionals[0]);
      if (shell === undefined)
        throw new UsageError(`${positionals[0]}: expected one of ${shells.join(', ')}`);
      const loaded = await Promise.all(verbs.map(loadCommand));
      const script = completionScript(shell, loaded);
      if (output.isJson) output.value({ shell, script });
      else await output.write(script);
      return exitCodes.ok;
    },
  };
}
