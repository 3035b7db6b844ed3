/**
 * Divides the mutants into shares, because replaying all of them takes too long for CI. A hash of
 * the sources selects one, so that a run can be repeated and yet every mutant gets its turn.
 */
import { createHash } from 'node:crypto';
import { projectFiles, readProjectFile } from '../../support/repository.ts';

export interface Share {
  /** From 1 to `count`. */
  readonly number: number;
  readonly count: number;
}

/** Parses a share such as `3/8`. For `auto/8`, a hash of the sources decides which of the eight. */
export function parseShare(text: string, sources: Iterable<string> = readSources()): Share {
  const [, which, total] = /^(auto|[1-9]\d*)\/([1-9]\d*)$/.exec(text) ?? [];
  const count = Number(total);
  if (which === undefined || Number(which) > count)
    throw new Error(`--share must be like 3/8 for the third of eight, or auto/8, not "${text}"`);
  return { number: which === 'auto' ? (hash(sources) % count) + 1 : Number(which), count };
}

/** Deals the items out like cards, so that each share has some of every area. */
export function takeShare<Item>(items: readonly Item[], { number, count }: Share): Item[] {
  return items.filter((_, index) => index % count === number - 1);
}

function* readSources(): Iterable<string> {
  for (const path of projectFiles().toSorted())
    if (path.endsWith('.ts')) yield readProjectFile(path);
}

function hash(texts: Iterable<string>): number {
  const digest = createHash('sha256');
  for (const text of texts) digest.update(text);
  return digest.digest().readUInt32BE();
}
