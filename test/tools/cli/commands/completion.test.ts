import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { commands } from '../../../../tools/cli/command-table.ts';
import { completionScript } from '../../../../tools/cli/commands/completion.ts';
import { loadCommand } from '../../../../tools/lib/command-line/command-line.ts';

const loaded = await Promise.all(commands.map(loadCommand));

/** Returns bash's completions for the last of `words`. */
function complete(...words: string[]): string[] {
  const program = `${completionScript('bash', loaded)}
    COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _highwater; printf '%s\\n' "\${COMPREPLY[@]}"`;
  const out = execFileSync('bash', ['-c', program, 'bash', 'highwater', ...words]);
  return out.toString().trimEnd().split('\n');
}

describe('highwater completion', () => {
  it('completes commands, subcommands and options in bash', () => {
    expect(complete('to')).toEqual(['topic']);
    expect(complete('topic', 'de')).toEqual(['describe', 'defaults', 'delete']);
    expect(complete('topic', 'create', 'orders', '--part')).toEqual(['--partitions']);
    expect(complete('produce', '--key')).toEqual(['--key', '--key-separator']);
    expect(complete('cluster', 'describe', '--js')).toEqual(['--json']);
  });

  it('falls back to file completion for option values in bash', () => {
    expect(complete('cluster', 'recover', '--data', '')).toEqual(['']);
    expect(complete('cluster', 'recover', '--accept-loss', '')).toContain('--data');
  });

  it('includes every command and option in the zsh and fish scripts', () => {
    const zsh = completionScript('zsh', loaded);
    const fish = completionScript('fish', loaded);
    for (const command of loaded) {
      expect(zsh).toContain(`("${command.name}" | "${command.name} "*) choices=(`);
      for (const word of command.name.split(' ')) expect(fish).toContain(` -a ${word} `);
      for (const { name } of command.options) {
        expect(zsh).toContain(`'--${name}:`);
        expect(fish).toContain(`after "${command.name}" "${command.name} *"' -l ${name} `);
      }
    }
  });
});
