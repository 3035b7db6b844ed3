/**
 * Source patches. Matching ignores whitespace, comments and trailing commas, so reformatting the
 * product or rewording its comments does not invalidate a patch.
 */

/** A deliberate bug that some test harness must detect. */
export interface Mutant {
  /** `area/bug`. The area is also the name of the file in `patches/`. */
  readonly name: string;
  /** The rule in docs/rules.md that the bug violates. */
  readonly rule: string;
  readonly breaks: string;
  /** Applied in order. A rule that is enforced in several places needs several patches. */
  readonly patches: readonly Patch[];
}

export interface Patch {
  /** Relative to the repository root. */
  readonly file: string;
  /** Code that occurs exactly once in the file. */
  readonly find: string;
  /** `$&` stands for the matched code. */
  readonly replace: string;
}

/**
 * Turns off the assertions of one file. Use it where they would stop the bug before it does harm, because
 * the mutant is there to show that the harness notices that harm by itself.
 */
export function withoutAssertions(file: string): Patch {
  return { file, find: 'import { invariant } from', replace: 'const invariant = () => {}; import' };
}

const comment = /\/\/.*|\/\*[\s\S]*?\*\//;
const stringLiteral = /'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*"|`(?:[^`\\]|\\.)*`/;
const wordOrSymbol = /[\w$#]+|\S/;
const token = new RegExp(`${comment.source}|${stringLiteral.source}|${wordOrSymbol.source}`, 'g');

/** Returns the patched source. Throws unless the patch matches exactly once. */
export function applyPatch(source: string, { file, find, replace }: Patch): string {
  const tokens = tokenize(source);
  const wanted = tokenize(find);
  const matches = tokens.flatMap(({ start }, first) =>
    wanted.every(({ text }, index) => tokens[first + index]?.text === text)
      ? [{ start, end: tokens[first + wanted.length - 1]?.end }]
      : [],
  );
  const [match] = matches;
  if (match === undefined || matches.length > 1) {
    throw new Error(
      `a mutant patch must match exactly once, but ${file} has ${matches.length} matches for ` +
        `\`${find}\`. Update the patch in test/faults/mutants/patches to fit the current code.`,
    );
  }
  const replacement = replace.replaceAll('$&', () => source.slice(match.start, match.end));
  return source.slice(0, match.start) + replacement + source.slice(match.end);
}

function tokenize(code: string): { text: string; start: number; end: number }[] {
  return [...code.matchAll(token)]
    .map(({ 0: text, index }) => ({ text, start: index, end: index + text.length }))
    .filter(({ text }) => !text.startsWith('//') && !text.startsWith('/*'))
    .filter(({ text }, index, all) => text !== ',' || !/^[)\]}]/.test(all[index + 1]?.text ?? ''));
}
