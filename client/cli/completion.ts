/** Shell completion, made from the table of verbs: words of verbs first, then options. */
import { commonOptions } from './arguments.ts';
import type { NamedCommand } from './command.ts';

/** Shells for which there is a script. */
export const shells = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof shells)[number];

/** What may be typed next: a word, and what it means. */
interface Choice {
  readonly word: string;
  readonly meaning: string;
  /** An option that takes a value. */
  readonly takesValue: boolean;
}

/** What may follow some words. */
interface Place {
  readonly after: string;
  readonly choices: readonly Choice[];
}

/** The script for one shell. */
export function completionScript(shell: Shell, verbs: readonly NamedCommand[]): string {
  const places = placesOf(verbs);
  switch (shell) {
    case 'bash':
      return bashScript(places);
    case 'zsh':
      return zshScript(places);
    case 'fish':
      return fishScript(places);
  }
}

/** The longest first, so that the first that fits is the right one; the beginning is last. */
function placesOf(verbs: readonly NamedCommand[]): Place[] {
  const places: Place[] = verbs.map((verb) => ({ after: verb.name, choices: optionsOf(verb) }));
  const families = new Set(verbs.filter(isOfFamily).map((verb) => firstWord(verb)));
  for (const family of families) {
    const members = verbs.filter((verb) => isOfFamily(verb) && firstWord(verb) === family);
    places.push({
      after: family,
      choices: members.map(({ name, summary }) => choice(name.slice(family.length + 1), summary)),
    });
  }
  const first = verbs.map((verb) =>
    choice(firstWord(verb), isOfFamily(verb) ? `highwater ${firstWord(verb)} …` : verb.summary),
  );
  const unique = first.filter(
    (one, index) => first.findIndex(({ word }) => word === one.word) === index,
  );
  places.sort((a, b) => b.after.split(' ').length - a.after.split(' ').length);
  return [...places, { after: '', choices: unique }];
}

function isOfFamily({ name }: NamedCommand): boolean {
  return name.includes(' ');
}

function firstWord({ name }: NamedCommand): string {
  return name.split(' ')[0] ?? name;
}

function optionsOf(verb: NamedCommand): Choice[] {
  return [...verb.options, ...commonOptions].map(({ name, description: meaning, value }) =>
    choice(`--${name}`, meaning, value !== undefined),
  );
}

function choice(word: string, meaning: string, takesValue = false): Choice {
  return { word, meaning, takesValue };
}

function bashScript(places: readonly Place[]): string {
  return [
    '_highwater() {',
    '  local words=""',
    `  case "\${COMP_WORDS[COMP_CWORD-1]}" in ${valuedOptions(places)}) COMPREPLY=(); return ;; esac`,
    '  case "${COMP_WORDS[*]:1:COMP_CWORD-1}" in',
    ...places.map(
      ({ after, choices }) =>
        `    ${casePattern(after)}) words=${quoted(choices.map(({ word }) => word).join(' '))} ;;`,
    ),
    '  esac',
    '  COMPREPLY=($(compgen -W "$words" -- "${COMP_WORDS[COMP_CWORD]}"))',
    '}',
    'complete -o default -F _highwater highwater',
    '',
  ].join('\n');
}

function zshScript(places: readonly Place[]): string {
  return [
    '#compdef highwater',
    '_highwater() {',
    '  local -a choices',
    `  case "\${words[CURRENT-1]}" in (${valuedOptions(places)}) _files; return ;; esac`,
    '  case "${words[2,CURRENT-1]}" in',
    ...places.map(({ after, choices }) => {
      const list = choices.map(({ word, meaning }) => quoted(`${word}:${meaning}`)).join(' ');
      return `    (${casePattern(after)}) choices=(${list}) ;;`;
    }),
    '  esac',
    "  _describe 'highwater' choices || _files",
    '}',
    'compdef _highwater highwater',
    '',
  ].join('\n');
}

/** By the words in their order: what fish has for this takes `bench consume` for `consume` too. */
function fishScript(places: readonly Place[]): string {
  const lines = places.flatMap(({ after, choices }) =>
    choices.map(({ word, meaning, takesValue }) => {
      const isOption = word.startsWith('--');
      const what = isOption ? `-l ${word.slice(2)}${takesValue ? ' -r' : ''}` : `-a ${word}`;
      const when = `__highwater_after "${after}"${isOption ? ` "${after} *"` : ''}`;
      return `complete -c highwater -n ${quoted(when)} ${what} -d ${quoted(meaning)}`;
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

/** Behind one of these comes its value, of which only the shell may know anything: the name of a file. */
function valuedOptions(places: readonly Place[]): string {
  const all = places.flatMap(({ choices }) => choices);
  const others = new Set(all.filter(({ takesValue }) => !takesValue).map(({ word }) => word));
  const valued = all.filter(({ takesValue, word }) => takesValue && !others.has(word));
  return [...new Set(valued.map(({ word }) => word))].join(' | ');
}

/** Exactly these words, or these and more; nothing typed yet is the beginning. */
function casePattern(after: string): string {
  return after === '' ? '""' : `"${after}" | "${after} "*`;
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", '’')}'`;
}
