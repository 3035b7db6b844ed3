/** Output directories and violation summaries for debugging failed test runs. */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './repository.ts';

/** Git ignores it, and unlike `node_modules/.cache` it survives `npm ci`. */
export const resultsPath = join(root, 'test-results');

const examplesPerKind = 3;

/** Returns an empty directory under `test-results`. */
export function evidenceDirectory(name: string): string {
  const path = join(resultsPath, name);
  rmSync(path, { recursive: true, force: true });
  mkdirSync(path, { recursive: true });
  return path;
}

/**
 * Lists a few violations of each kind, so that a flood of one kind cannot hide another. Violations
 * are of one kind if their first lines differ only in numbers.
 */
export function summarizeViolations(violations: readonly string[]): string[] {
  const byKind = new Map<string, string[]>();
  for (const violation of violations) {
    const kind = violation.replace(/\n.*/s, '').replaceAll(/\d+(?:[,. ]+\d+)*/g, '0');
    byKind.getOrInsert(kind, []).push(violation);
  }
  return [...byKind.values()].flatMap((group) => {
    const omitted = group.length - examplesPerKind;
    const examples = group.slice(0, examplesPerKind);
    return omitted > 0 ? [...examples, `and ${omitted} more of this kind`] : examples;
  });
}
