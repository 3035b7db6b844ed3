/** Repository conventions that the linter and the import rules cannot express. */
import { basename, dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { differencesPage, differencesPath } from './compat/differential/differences-page.ts';
import { mutants } from './faults/mutants/mutants.ts';
import { projectFileExists, projectFiles, readProjectFile } from './support/repository.ts';

const files = projectFiles();
const sources = files.filter(
  (path) =>
    /\.tsx?$/.test(path) &&
    !path.startsWith('proto/generated/') &&
    path !== 'test/conventions.test.ts',
);
const documents = files.filter((path) => path.endsWith('.md'));

describe('source files', () => {
  it('have kebab-case names that describe a concept', () => {
    const vague = /(^|-)(utils?|helpers?|common|misc|stuff)(-|\.|$)/;
    const kebabCase = /^[a-z0-9]+(-[a-z0-9]+)*(\.[a-z]+)*\.tsx?$/;
    expect(
      sources.filter((path) => vague.test(basename(path)) || !kebabCase.test(basename(path))),
    ).toEqual([]);
  });

  it.each([
    ['markers of unfinished work', /\b(TODO|FIXME|XXX)\b/],
    // Except in the command-line flags of other programs.
    ['other terms for leader and follower', /(?<!'-)\b(master|slave)\b/i],
    // Except in a string, which is text for another file.
    ['suppressed type errors', /(?<!'\/\/ )@ts-(ignore|nocheck|expect-error)/],
    ['suppressed lint rules', /(oxlint|eslint)-disable/],
    ['focused or unfinished tests', /\b(it|test|describe)\.(only|todo|fails)\b/],
    // The linter finds a floating promise, but accepts `void`, with which a false property would pass.
    ['properties that are not awaited', /(?<!await )\bfc\.(assert|check|sample)\(|void forAll\(/],
    ['markup built from strings', /dangerouslySetInnerHTML|\.innerHTML\b/],
    ['machine-specific paths', /\/(work|root|home)\/[a-z]/],
  ])('contain no %s', (_, pattern) => {
    expect(sources.filter((path) => pattern.test(readProjectFile(path)))).toEqual([]);
  });

  it('in a core folder use no promises, clock or randomness', () => {
    const impure = /\b(await|async)\b[^*]*$|\bDate\.now|new Date\(|Math\.random|\bPromise</m;
    const cores = sources.filter((path) =>
      /^(broker|controller|client|tools)\/(.+\/)?core\//.test(path),
    );
    const code = (path: string): string =>
      readProjectFile(path).replace(/\/\*[\s\S]*?\*\/|\/\/.*$/gm, '');
    expect(cores.filter((path) => impure.test(code(path)))).toEqual([]);
  });
});

describe('documentation', () => {
  it('lists the accepted differences from Kafka, as `npm run docs` writes them', () => {
    expect(readProjectFile(differencesPath)).toBe(differencesPage);
  });

  it('links only to files that exist', () => {
    const broken = documents.flatMap((path) =>
      [...readProjectFile(path).matchAll(/\]\((?!https?:|#)([^)#]+)(#[^)]*)?\)/g)]
        .filter(([, target = '']) => !projectFileExists(join(dirname(path), target)))
        .map(([, target]) => `${path}: ${target}`),
    );
    expect(broken).toEqual([]);
  });

  it('mentions only files that exist, as do code comments', () => {
    const mention =
      /(?<![\w/.-])(?:docs|proto|broker|controller|client|tools|bench|test)\/[\w/.-]+\.(?:tsx?|md)\b/g;
    const stale = [...documents, ...sources].flatMap((path) =>
      (readProjectFile(path).match(mention) ?? [])
        .filter(
          (target) => !projectFileExists(target) && !projectFileExists(join(dirname(path), target)),
        )
        .map((target) => `${path}: ${target}`),
    );
    expect(stale).toEqual([]);
  });
});

describe('protocol rules', () => {
  const name = /[a-z0-9]+(?:-[a-z0-9]+)+/g;
  const namesIn = (path: string, pattern: RegExp): string[] =>
    (readProjectFile(path).match(pattern) ?? []).flatMap((text) => text.match(name) ?? []);
  const rules = [
    ...namesIn('docs/rules.md', /^- \*\*`[^`]+`\*\*/gm),
    ...namesIn('docs/reference/bad-input.md', /^\| `[^`]+` \|/gm),
  ];

  it('have unique names', () => {
    expect(rules).toContain('watermark-never-decreases');
    expect(rules.filter((rule, index) => rules.indexOf(rule) !== index)).toEqual([]);
  });

  it('exist wherever code, a test, a mutant or a page cites them', () => {
    // A list such as "rules a-b, c-d and e-f" may continue on the next line of a comment.
    const [gap, cited] = [String.raw`\s+(?:(?:\*|//|#)\s+)?`, `\`?${name.source}\`?`];
    const list = `\\b[Rr]ules?${gap}${cited}(?:(?:,|,?${gap}(?:and|or))${gap}${cited})*`;
    const citations = new RegExp(list, 'g');
    const guarantees = /(?<=\| )`[a-z0-9-]+`(?:, `[a-z0-9-]+`)*(?= \| `test\/)/g;
    const texts = files.filter((path) => /\.(proto|txt)$/.test(path));
    const found = [...sources, ...documents, ...texts].flatMap((path) =>
      namesIn(path, citations).map((rule) => ({ path, rule })),
    );
    for (const rule of namesIn('docs/guarantees.md', guarantees))
      found.push({ path: 'docs/guarantees.md', rule });
    for (const { name: path, rule } of mutants) found.push({ path, rule });
    expect(found.length).toBeGreaterThan(1_000);
    expect(found.filter(({ rule }) => !rules.includes(rule))).toEqual([]);
  });

  it('are not cited by the numbers that they once had', () => {
    const byNumber = /\b[Rr]ules? [BSLF]?\d|\bB[1-6]\.\d/;
    const citing = [...sources, ...documents].filter((path) =>
      byNumber.test(readProjectFile(path)),
    );
    expect(citing).toEqual([]);
  });
});
