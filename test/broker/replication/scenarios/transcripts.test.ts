import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { importMutant } from '../../../faults/mutants/mutants.ts';
import type * as Transcript from './transcript.ts';
import { parseTranscript, replay } from './transcript.ts';

/**
 * Replays every transcript in this folder. Each must give its recorded results, and must not with a
 * mutant that it guards against. `REWRITE=1` writes the actual results into the files for review.
 */
const folder = import.meta.dirname;
const files = readdirSync(folder).filter((name) => name.endsWith('.txt'));

describe.each(files)('scripted replication scenario %s', (name) => {
  const path = join(folder, name);
  const text = readFileSync(path, 'utf8');
  const transcript = parseTranscript(text);
  const expected = transcript.lines.map(({ expected }) => expected);

  it('produces the recorded results', () => {
    const actual = replay(transcript);
    if (process.env['REWRITE'] !== undefined) writeFileSync(path, rewrite(text, actual));
    else expect(pair(transcript.lines, actual)).toEqual(pair(transcript.lines, expected));
  });

  for (const mutant of transcript.guards) {
    it(`detects the injected bug ${mutant}`, async () => {
      const patched = await importMutant<typeof Transcript>(
        mutant,
        'test/broker/replication/scenarios/transcript.ts',
      );
      let actual: string[] | undefined;
      try {
        actual = patched.replay(transcript);
      } catch (error) {
        expect(error).toMatchObject({ name: 'Violation' });
      }
      expect(actual).not.toEqual(expected);
    });
  }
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
