import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { everyRule } from '../../../broker/replication/core/rules.ts';
import { breakRule } from './break-rule.ts';
import { parseTranscript, replay } from './transcript.ts';

/**
 * Replays every transcript in this folder. Each must give its recorded results, and must not when a
 * rule that it guards is disabled. `REWRITE=1` writes the actual results into the files for review.
 */
const folder = import.meta.dirname;
const files = readdirSync(folder).filter((name) => name.endsWith('.txt'));

describe.each(files)('replication transcript %s', (name) => {
  const path = join(folder, name);
  const text = readFileSync(path, 'utf8');
  const transcript = parseTranscript(text);
  const expected = transcript.lines.map(({ expected }) => expected);

  it('produces the recorded results', () => {
    const actual = replay(transcript, transcript.options);
    if (process.env['REWRITE'] !== undefined) writeFileSync(path, rewrite(text, actual));
    else expect(pair(transcript.lines, actual)).toEqual(pair(transcript.lines, expected));
  });

  for (const rule of transcript.guards) {
    it(`produces other results without the rule ${rule}`, () => {
      let actual: string[] | undefined;
      try {
        actual = replay(transcript, { ...transcript.options, ...breakRule(rule) });
      } catch (error) {
        expect(error).toMatchObject({ name: 'Violation' });
      }
      expect(actual).not.toEqual(expected);
    });
  }
});

it('all replication rules are enabled and frozen in production', () => {
  expect(Object.isFrozen(everyRule)).toBe(true);
  expect(Object.values(everyRule).every((holds) => holds)).toBe(true);
});

function pair(lines: readonly { action: string }[], results: readonly string[]): string[] {
  return lines.map(({ action }, index) => `${action} -> ${results[index]}`);
}

/** Writes the actual results after the arrows, keeping comments and blank lines. */
function rewrite(text: string, actual: readonly string[]): string {
  let index = -2;
  const lines = text.split('\n').map((line) => {
    const bare = line.replace(/#.*/, '').trim();
    if (bare === '' || bare.startsWith('guards ')) return line;
    index++;
    if (index < 0) return line;
    const action = bare.split('->')[0]?.trim() ?? '';
    const result = actual[index] ?? '';
    return result === '' ? action : `${action.padEnd(34)} -> ${result}`;
  });
  return lines.join('\n');
}
