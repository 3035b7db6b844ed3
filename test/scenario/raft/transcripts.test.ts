import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { everyRule } from '../../../controller/raft/core/rules.ts';
import { InvariantViolation } from '../../../proto/model/invariant.ts';
import { runTranscript } from './transcript.ts';

const folder = fileURLToPath(new URL('.', import.meta.url));
const transcripts = readdirSync(folder).filter((name) => name.endsWith('.txt'));

const ruleNames = Object.keys(everyRule);

/** `REWRITE=1` regenerates the expected output. Review the diff before committing it. */
const isRewriting = process.env['REWRITE'] === '1';

describe('Raft transcripts', () => {
  it.each(transcripts)('%s produces the recorded output', (name) => {
    const path = `${folder}/${name}`;
    const transcript = readFileSync(path, 'utf8');
    const actual = runTranscript(transcript);
    if (isRewriting) writeFileSync(path, actual);
    expect(actual).toBe(isRewriting ? actual : transcript);
  });

  it.each(ruleNames)('at least one transcript fails when rule %s is disabled', (rule) => {
    const rules = { ...everyRule, [rule]: false };
    const isDetected = transcripts.some((name) => {
      const transcript = readFileSync(`${folder}/${name}`, 'utf8');
      try {
        return runTranscript(transcript, rules) !== transcript;
      } catch (error) {
        return error instanceof InvariantViolation;
      }
    });
    expect(isDetected, 'no transcript covers this rule').toBe(true);
  });
});
