/**
 * Bundles a test program into one JavaScript file, without type checking. Use it for processes that
 * start often, because Node takes seconds to load a server from its sources, and to apply mutants.
 */
import { createHash } from 'node:crypto';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type Plugin } from 'esbuild';

/** Inside node_modules, so that the bundle can resolve its external packages. */
const directory = join(import.meta.dirname, '../../node_modules/.cache/test-bundles');

/** Applies `overrides`, and keeps `import.meta.url` pointing at each module's source file. */
function loadSources(overrides: ReadonlyMap<string, string>): Plugin {
  return {
    name: 'load-sources',
    setup(bundler) {
      bundler.onLoad({ filter: /\.ts$/ }, async ({ path }) => {
        const url = JSON.stringify(pathToFileURL(path).href);
        const text = overrides.get(path) ?? (await readFile(path, 'utf8'));
        return { contents: text.replaceAll('import.meta.url', url), loader: 'ts' };
      });
    },
  };
}

/**
 * Bundles `module` with its repository imports and returns the bundle's path. `overrides` replaces
 * the text of source files, by absolute path.
 */
export async function bundleProgram(
  module: string,
  overrides: ReadonlyMap<string, string> = new Map(),
): Promise<string> {
  const { outputFiles } = await build({
    entryPoints: [module],
    bundle: true,
    packages: 'external',
    platform: 'node',
    format: 'esm',
    plugins: [loadSources(overrides)],
    write: false,
  });
  const id = createHash('sha256')
    .update(JSON.stringify([module, ...overrides]))
    .digest('hex');
  const path = join(directory, `${basename(module, '.ts')}-${id.slice(0, 12)}.mjs`);
  await mkdir(directory, { recursive: true });
  // Rename into place, because a concurrent run may be loading the same bundle.
  await writeFile(`${path}.${process.pid}`, outputFiles[0]?.contents ?? '');
  await rename(`${path}.${process.pid}`, path);
  return path;
}
