/**
 * Makes a directory, and what it lies in. Node's own recursive form goes round for ever below a link that
 * leads nowhere, as one does to a disk that is not mounted.
 */
import { mkdir, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { FileSystemError } from '../file-system.ts';

/** Does nothing if it is there. What it makes is for its owner alone: who reads the files needs no token. */
export async function makeDirectories(path: string): Promise<void> {
  if ((await make(path)) === 'made') return;
  await makeDirectories(dirname(path));
  if ((await make(path)) !== 'made') throw new FileSystemError('ENOENT', 'make-directory', path);
}

async function make(path: string): Promise<'made' | 'lacks-parent'> {
  try {
    await mkdir(path, 0o700);
  } catch (error) {
    const { code = 'EIO' } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' && dirname(path) !== path) return 'lacks-parent';
    if (code !== 'EEXIST') throw new FileSystemError(code, 'make-directory', path, error);
    await expectDirectory(path);
  }
  return 'made';
}

async function expectDirectory(path: string): Promise<void> {
  const found = await stat(path).catch((error: unknown) => {
    const { code = 'EIO' } = error as NodeJS.ErrnoException;
    throw new FileSystemError(code, 'follow-link', path, error);
  });
  if (!found.isDirectory()) throw new FileSystemError('EEXIST', 'make-directory', path);
}
