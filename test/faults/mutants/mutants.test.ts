/** Fast checks that the mutants fit the current code. `npm run suite -- mutants` replays their kills. */
import { describe, expect, it } from 'vitest';
import { getHarness } from './harnesses.ts';
import { readKills, tryKill } from './kills.ts';
import { mutants, patchSources } from './mutants.ts';
import { applyPatch } from './patch.ts';

describe('mutation test definitions', () => {
  const names = mutants.map(({ name }) => name);

  it.each(names)('each patch of %s matches the source exactly once', (name) => {
    expect(patchSources(name).size).toBeGreaterThan(0);
  });

  it('each have a unique name and name a known test harness that detects them', () => {
    const kills = readKills();
    expect(Object.keys(kills).toSorted()).toEqual(names.toSorted());
    for (const [name, seeds] of Object.entries(kills))
      expect(Object.keys(seeds).map(getHarness), name).not.toEqual([]);
  });
});

describe('applying a mutation test patch', () => {
  const patch = { file: 'a.ts', find: 'check(a, b)', replace: 'true' };

  it('matches across line breaks, comments and trailing commas', () => {
    expect(applyPatch('x = check(\n  a, // first\n  b,\n);', patch)).toBe('x = true;');
  });

  it('substitutes the matched code for $&', () => {
    expect(applyPatch('check(a, b);', { ...patch, replace: '!$&' })).toBe('!check(a, b);');
  });

  it('does not match inside comments, strings or longer names', () => {
    const source = "/* check(a, b) */ recheck(a, b); 'check(a, b)'; // check(a, b)";
    expect(() => applyPatch(source, patch)).toThrow('a.ts has 0 matches for `check(a, b)`');
  });

  it('rejects a patch that matches twice', () => {
    expect(() => applyPatch('check(a, b); check(a, b);', patch)).toThrow('a.ts has 2 matches');
  });
});

describe('running tests against a mutant', () => {
  const violation = new Error('an acknowledged record was lost');
  const wrapped = new Error('step 3 failed', { cause: new TypeError('invalid argument') });

  it.each([
    ['killed', 'only the patched run fails', violation, undefined],
    ['survived', 'the patched run passes', undefined, undefined],
    ['fails unpatched', 'both runs fail', violation, violation],
    ['crashed', 'the patch throws a ReferenceError', new ReferenceError('x'), undefined],
    ['crashed', 'the failure is caused by a TypeError', wrapped, undefined],
  ])('reports "%s" when %s', async (kind, _, patched, unpatched) => {
    const load = (mutant: string | undefined) =>
      Promise.resolve(() => {
        const error = mutant === undefined ? unpatched : patched;
        if (error !== undefined) throw error;
      });
    expect(await tryKill('example', { load }, 1)).toMatchObject({ kind });
  });
});
