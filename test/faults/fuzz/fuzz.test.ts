import { readdir, readFile } from 'node:fs/promises';
import { describe, expect, it } from 'vitest';
import { fuzzTargets } from './registry.ts';
import { runFuzz } from './runner.ts';

const runs = 1_000;
const corpusUrl = new URL('./corpus/', import.meta.url);
const corpus = await readdir(corpusUrl, { recursive: true });

describe.each(Object.entries(fuzzTargets))('%s decoder', { tags: 'slow' }, (name, load) => {
  it('upholds its invariants on mutated input', async () => {
    const seed = Number(process.env['FUZZ_SEED'] ?? 1);
    expect(await runFuzz(await load(), { seed, runs })).toBe(runs);
  });

  it('upholds its invariants on the regression corpus', async () => {
    const target = await load();
    await target.seeds();
    for (const file of corpus.filter((path) => path.startsWith(`${name}/`))) {
      const input = Buffer.from((await readFile(new URL(file, corpusUrl), 'utf8')).trim(), 'hex');
      expect(() => target.check(input), file).not.toThrow();
    }
  });
});
