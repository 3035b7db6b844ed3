import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { commands } from '../../../broker/main/commands.ts';
import { loadCommand } from '../../../client/cli/command-line.ts';
import { completionScript } from '../../../client/cli/commands/completion.ts';

const loaded = await Promise.all(commands.map(loadCommand));

/** What bash offers after these words; the last one is being typed. */
function offered(...words: string[]): string[] {
  const program = `${completionScript('bash', loaded)}
    COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _highwater; printf '%s\\n' "\${COMPREPLY[@]}"`;
  const out = execFileSync('bash', ['-c', program, 'bash', 'highwater', ...words]);
  return out.toString().trimEnd().split('\n');
}

it('bash completes verbs, their second words and their options', () => {
  expect(offered('to')).toEqual(['topic']);
  expect(offered('topic', 'de')).toEqual(['describe', 'delete']);
  expect(offered('topic', 'create', 'orders', '--part')).toEqual(['--partitions']);
  expect(offered('produce', '--key')).toEqual(['--key', '--key-separator']);
  expect(offered('cluster', 'describe', '--js')).toEqual(['--json']);
});

it('bash leaves the value of an option to the completion of files', () => {
  expect(offered('cluster', 'recover', '--data', '')).toEqual(['']);
  expect(offered('cluster', 'recover', '--accept-loss', '')).toContain('--data');
});

it('zsh and fish know every verb and every option', () => {
  const zsh = completionScript('zsh', loaded);
  const fish = completionScript('fish', loaded);
  for (const verb of loaded) {
    expect(zsh).toContain(`("${verb.name}" | "${verb.name} "*) choices=(`);
    for (const word of verb.name.split(' ')) expect(fish).toContain(` -a ${word} `);
    for (const { name } of verb.options) {
      expect(zsh).toContain(`'--${name}:`);
      expect(fish).toContain(`after "${verb.name}" "${verb.name} *"' -l ${name} `);
    }
  }
});
