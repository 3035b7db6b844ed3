/** `highwater completion`: generates shell completion scripts from the command table. */

import { commonOptions } from '../../lib/command-line/arguments.ts';
import {
  type Command,
  exitCodes,
  type NamedCommand,
  UsageError,
} from '../../lib/command-line/command.ts';
import { type LazyCommand, loadCommand } from '../../lib/command-line/command-line.ts';

const shells = ['bash', 'zsh', 'fish'] as const;
type Shell = (typeof shells)[number];

/** Creates the command. The table is passed in because it contains this command too. */
export function completionCommand(commands: readonly LazyCommand[]): Command {
  return {
    positionals: ['<shell>'],
    options: [],
    examples: [
      'source <(highwater completion bash)',
      'source <(highwater completion zsh)',
      'highwater completion fish | source',
    ],
    async run({ positionals, output }) {
      const shell = shells.find((name) => name === positionals[0]);
      if (shell === undefined)
        throw new UsageError(
          `unsupported shell "${positionals[0]}": expected one of ${shells.join(', ')}`,
        );
      const loaded = await Promise.all(commands.map(loadCommand));
      const script = completionScript(shell, loaded);
      if (output.isJson) output.value({ shell, script });
      else await output.write(script);
      return exitCodes.ok;
    },
  };
}

/** A command word or option that may be typed next. */
interface Choice {
  readonly word: string;
  readonly description: string;
  readonly takesValue: boolean;
}

/** The choices to offer once the words in `after` have been typed. */
interface CompletionRule {
  readonly after: string;
  readonly choices: readonly Choice[];
}

export function completionScript(shell: Shell, commands: readonly NamedCommand[]): string {
  const rules = buildRules(commands);
  switch (shell) {
    case 'bash':
      return bashScript(rules);
    case 'zsh':
      return zshScript(rules);
    case 'fish':
      return fishScript(rules);
  }
}

/** Returns the rules with the longest prefix first, because the shell uses the first match. */
function buildRules(commands: readonly NamedCommand[]): CompletionRule[] {
  const rules: CompletionRule[] = commands.map((command) => ({
    after: command.name,
    choices: optionChoices(command),
  }));
  const groups = new Set(commands.filter(isSubcommand).map((command) => firstWord(command)));
  for (const group of groups) {
    const members = commands.filter(
      (command) => isSubcommand(command) && firstWord(command) === group,
    );
    const subcommands = members.map(({ name, summary }) =>
      choice(name.slice(group.length + 1), summary),
    );
    // A group such as `bench` is also a command, whose options follow the same word.
    const own = rules.findIndex(({ after }) => after === group);
    const options = own < 0 ? [] : (rules.splice(own, 1)[0]?.choices ?? []);
    rules.push({ after: group, choices: [...subcommands, ...options] });
  }
  const first = commands.map((command) =>
    choice(
      firstWord(command),
      isSubcommand(command) ? `highwater ${firstWord(command)} …` : command.summary,
    ),
  );
  const unique = first.filter(
    (candidate, index) => first.findIndex(({ word }) => word === candidate.word) === index,
  );
  rules.sort((a, b) => b.after.split(' ').length - a.after.split(' ').length);
  return [...rules, { after: '', choices: unique }];
}

function isSubcommand({ name }: NamedCommand): boolean {
  return name.includes(' ');
}

function firstWord({ name }: NamedCommand): string {
  return name.split(' ')[0] ?? name;
}

function optionChoices(command: NamedCommand): Choice[] {
  return [...command.options, ...commonOptions].map(({ name, description, value }) =>
    choice(`--${name}`, description, value !== undefined),
  );
}

function choice(word: string, description: string, takesValue = false): Choice {
  return { word, description, takesValue };
}

function bashScript(rules: readonly CompletionRule[]): string {
  return [
    '_highwater() {',
    '  local words=""',
    `  case "\${COMP_WORDS[COMP_CWORD-1]}" in ${valueOptionPattern(rules)}) COMPREPLY=(); return ;; esac`,
    '  case "${COMP_WORDS[*]:1:COMP_CWORD-1}" in',
    ...rules.map(
      ({ after, choices }) =>
        `    ${casePattern(after)}) words=${quote(choices.map(({ word }) => word).join(' '))} ;;`,
    ),
    '  esac',
    '  COMPREPLY=($(compgen -W "$words" -- "${COMP_WORDS[COMP_CWORD]}"))',
    '}',
    'complete -o default -F _highwater highwater',
    '',
  ].join('\n');
}

function zshScript(rules: readonly CompletionRule[]): string {
  return [
    '#compdef highwater',
    '_highwater() {',
    '  local -a choices',
    `  case "\${words[CURRENT-1]}" in (${valueOptionPattern(rules)}) _files; return ;; esac`,
    '  case "${words[2,CURRENT-1]}" in',
    ...rules.map(({ after, choices }) => {
      const list = choices
        .map(({ word, description }) => quote(`${word}:${description}`))
        .join(' ');
      return `    (${casePattern(after)}) choices=(${list}) ;;`;
    }),
    '  esac',
    "  _describe 'highwater' choices || _files",
    '}',
    'compdef _highwater highwater',
    '',
  ].join('\n');
}

/**
 * Matches words by position: fish's own subcommand test confuses `group list` with `topic list`.
 */
function fishScript(rules: readonly CompletionRule[]): string {
  const lines = rules.flatMap(({ after, choices }) =>
    choices.map(({ word, description, takesValue }) => {
      const isOption = word.startsWith('--');
      const spec = isOption ? `-l ${word.slice(2)}${takesValue ? ' -r' : ''}` : `-a ${word}`;
      const condition = `__highwater_after "${after}"${isOption ? ` "${after} *"` : ''}`;
      return `complete -c highwater -n ${quote(condition)} ${spec} -d ${quote(description)}`;
    }),
  );
  return [
    'function __highwater_after',
    '  set -l words (commandline -opc)',
    '  switch "$words[2..-1]"; case $argv; return 0; end',
    '  return 1',
    'end',
    'complete -c highwater -f',
    ...lines,
    '',
  ].join('\n');
}

/** A `case` pattern for the options that always take a value. These complete to file names. */
function valueOptionPattern(rules: readonly CompletionRule[]): string {
  const all = rules.flatMap(({ choices }) => choices);
  const flags = new Set(all.filter(({ takesValue }) => !takesValue).map(({ word }) => word));
  const valued = all.filter(({ takesValue, word }) => takesValue && !flags.has(word));
  return [...new Set(valued.map(({ word }) => word))].join(' | ');
}

/** A `case` pattern for command lines that start with `after`. An empty prefix matches only "". */
function casePattern(after: string): string {
  return after === '' ? '""' : `"${after}" | "${after} "*`;
}

function quote(text: string): string {
  return `'${text.replaceAll("'", '’')}'`;
}
