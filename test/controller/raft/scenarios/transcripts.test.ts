import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { importMutant } from '../../../faults/mutants/mutants.ts';
import { raftMutants } from '../../../faults/mutants/patches/raft.ts';
import type * as Transcript from './transcript.ts';
import { runTranscript } from './transcript.ts';

const folder = fileURLToPath(new URL('.', import.meta.url));
const transcripts = readdirSync(folder).filter((name) => name.endsWith('.txt'));

const mutantNames = raftMutants.map(({ name }) => name);

/** `REWRITE=1` regenerates the expected output. Review the diff before committing it. */
const isRewriting = process.env['REWRITE'] === '1';

describe('scripted Raft scenarios', () => {
  it.each(transcripts)('%s produces the recorded output', (name) => {
    const path = `${folder}/${name}`;
    const transcript = readFileSync(path, 'utf8');
    const actual = runTranscript(transcript);
    if (isRewriting) writeFileSync(path, actual);
    expect(actual).toBe(isRewriting ? actual : transcript);
  });

  it.each(mutantNames)('at least one scenario detects the injected bug %s', async (mutant) => {
    const patched = await importMutant<typeof Transcript>(
      mutant,
      'test/controller/raft/scenarios/transcript.ts',
    );
    const isDetected = transcripts.some((name) => {
      const transcript = readFileSync(`${folder}/${name}`, 'utf8');
      try {
        return patched.runTranscript(transcript) !== transcript;
      } catch (error) {
        return error instanceof Error && error.name === 'InvariantViolation';
      }
    });
    expect(isDetected, 'no transcript detects this mutant').toBe(true);
  });
});
