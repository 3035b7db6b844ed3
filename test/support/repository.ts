/** Access to the repository's own files. Paths are relative to its root. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export const root = join(import.meta.dirname, '../..');

/** Lists tracked files and new files that are not ignored. */
export function projectFiles(): string[] {
  return execFileSync('git', ['ls-files', '--cached', '--others', '--exclude-standard'], {
    cwd: root,
    encoding: 'utf8',
  })
    .split('\n')
    .filter((path) => path !== '' && projectFileExists(path));
}

export function projectFileExists(path: string): boolean {
  return existsSync(join(root, path));
}

export function readProjectFile(path: string): string {
  return readFileSync(join(root, path), 'utf8');
}
