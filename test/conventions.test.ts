/** Repository conventions that the linter and the import rules cannot express. */
import { basename, dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { differencesPage, differencesPath } from './compat/differential/differences-page.ts';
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
