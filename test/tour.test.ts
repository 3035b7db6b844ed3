/** Keeps the names in docs/tour.md valid. */
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import { chapters } from '../tools/demo/lab/page/core/chapters.ts';
import { projectFileExists, readProjectFile } from './support/repository.ts';

const tour = readProjectFile('docs/tour.md');
const quoted = (text: string): string[] => text.match(/(?<=`)[#\w]+(?=`)/g) ?? [];
const steps = Array.from(
  tour.matchAll(/^\d+\. `([^`]+)`: (.+)$/gm),
  ([, file = '', list = '']) => ({
    file,
    names: quoted(list),
  }),
);

/** The functions, methods and interfaces that a file declares. */
function declaredIn(file: string): string[] {
  const names: string[] = [];
  const visit = (node: ts.Node): void => {
    const isNamed =
      ts.isFunctionDeclaration(node) ||
      ts.isMethodDeclaration(node) ||
      ts.isInterfaceDeclaration(node);
    if (isNamed && node.name !== undefined) names.push(node.name.getText());
    ts.forEachChild(node, visit);
  };
  visit(ts.createSourceFile(file, readProjectFile(file), ts.ScriptTarget.Latest, true));
  return names;
}

describe('the tour of the replicated log', () => {
  it('gives a file and its declarations in every step', () => {
    expect(steps).toHaveLength(tour.match(/^\d+\. /gm)?.length ?? -1);
    expect(steps.filter(({ names }) => names.length === 0)).toEqual([]);
  });

  it.each(steps)('names only declarations that $file has', ({ file, names }) => {
    expect(declaredIn(file)).toEqual(expect.arrayContaining(names));
  });

  it('uses no other name that the files on the tour lack', () => {
    const words = new Set(steps.flatMap(({ file }) => readProjectFile(file).match(/#?\w+/g) ?? []));
    const unknown = quoted(tour).filter((name) => name !== 'fdatasync' && !words.has(name));
    expect(unknown).toEqual([]);
  });

  it('points every part to a chapter that the lab has', () => {
    const parts = tour.split(/^## /m).slice(2, -1);
    const linked = parts.map((part) => part.match(/(?<=lab\.html#chapter\/)[\w-]+/g) ?? ['none']);
    expect(parts.length).toBeGreaterThan(0);
    expect(chapters.map(({ name }) => name)).toEqual(expect.arrayContaining(linked.flat()));
  });

  it('mentions only transcripts that exist', () => {
    const transcripts = tour.match(/[\w/-]+\.txt/g) ?? [];
    expect(transcripts.filter((path) => !projectFileExists(path))).toEqual([]);
  });
});
