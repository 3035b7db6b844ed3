/**
 * A program of the tests as one file of plain JavaScript, for processes that are started often or run long.
 * `tsx` takes a second of each start, and keeps the names of all functions, which costs something each time a
 * closure is made: a sixth of a run of the simulator. The types are not checked here.
 */
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type Plugin } from 'esbuild';

/** Below the packages, so that the program finds them. */
const directory = join(import.meta.dirname, '../../node_modules/.cache/plain-code');

/** A module finds files by where its source is. */
const ownPlaces: Plugin = {
  name: 'own-places',
  setup(bundler) {
    bundler.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const place = JSON.stringify(pathToFileURL(path).href);
      const text = await readFile(path, 'utf8');
      return { contents: text.replaceAll('import.meta.url', place), loader: 'ts' };
    });
  },
};

/** Writes a module with all that it imports of this repository into a file; resolves to its path. */
export async function plainCode(module: string): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: [module],
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    // The oldest that is supported: it does not know `using`.
    target: 'node20',
    plugins: [ownPlaces],
    write: false,
  });
  const path = join(directory, `${basename(module, '.ts')}.mjs`);
  await mkdir(directory, { recursive: true });
  // Another run may be starting the same program: it never sees half of it.
  await writeFile(`${path}.${process.pid}`, outputFiles[0]?.contents ?? '');
  await rename(`${path}.${process.pid}`, path);
  return path;
}
