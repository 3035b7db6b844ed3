import { describe, expect, it } from 'vitest';
import { type AttemptedTransaction, auditTransactions } from './transaction-audit.ts';

const attempts: AttemptedTransaction[] = [
  { values: ['a', 'b'], outcome: 'committed' },
  { values: ['u', 'v'], outcome: 'unknown' },
  { values: ['x'], outcome: 'aborted' },
];

/** Each letter is a record at that offset. A dash is an offset that was not delivered. */
function parse(text: string) {
  return text
    .split('')
    .map((value, offset) => ({ value, position: String(offset) }))
    .filter(({ value }) => value !== '-');
}

function audit({
  input = 'ab',
  output = input,
  liveInput = input,
  liveOutput = output,
}: Partial<Record<string, string>>) {
  return auditTransactions(
    attempts,
    { live: parse(liveInput), final: parse(input) },
    { live: parse(liveOutput), final: parse(output) },
  );
}

describe('auditTransactions', () => {
  it.each(['ab', 'aubv'])('accepts either result of an unknown commit: %s', (input) => {
    expect(audit({ input })).toEqual([]);
  });

  it.each([
    ['aborted read: the log has x', { input: 'abx' }],
    ['lost commit: the log lacks a', { input: '' }],
    ['partial commit: the log has only a of a, b', { input: 'a' }],
    ['partial commit: the log has only u of u, v', { input: 'abu' }],
    ['duplicate: the log repeats b', { input: 'abb' }],
    ['aborted read: the input reader has u at 2', { liveInput: 'abu' }],
    ['lost commit: the input reader lacks a at 0', { liveInput: '-b' }],
    ['aborted read: the transform has x', { output: 'abx' }],
    ['lost commit: the transform lacks b', { output: 'a' }],
    ['duplicate: the transform repeats a', { output: 'aba' }],
    ['aborted read: the output reader has a at 0', { output: '-ab', liveOutput: 'a-b' }],
  ])('finds %s', (violation, reads) => {
    expect(audit(reads)).toContain(violation);
  });
});
