import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** The size of all files below a directory. */
export function treeBytes(directory: string): number {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, { parentPath, name }) => sum + statSync(join(parentPath, name)).size, 0);
}
