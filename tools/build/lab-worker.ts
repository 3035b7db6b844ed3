/** Bundles real nodes and clients as a classic script for a Web Worker. */
import { readdirSync, readFileSync } from 'node:fs';
import { build, type Metafile, type Plugin } from 'esbuild';
import { packagePath } from '../../proto/runtime/node/package-files.ts';

const labFolder = packagePath('tools/demo/lab/worker');

/** The modules that have browser variants. Importing any other of Node's modules fails the build. */
const replaced =
  /^node:(async_hooks|buffer|crypto|events|util|util\/types|zlib)$|\/native-packages\.ts$/;

const browserVariants: Plugin = {
  name: 'browser-variants',
  setup(bundler) {
    const path = `${labFolder}/browser/node-modules.ts`;
    bundler.onResolve({ filter: replaced }, () => ({ path }));
  },
};

/** Returns the minified script, which starts with the licences of the libraries in it. */
export async function bundleForWorker(entryPoint: string): Promise<string> {
  const { outputFiles, metafile } = await build({
    absWorkingDir: packagePath('.'),
    entryPoints: [entryPoint],
    inject: [`${labFolder}/browser/globals.ts`],
    plugins: [browserVariants],
    bundle: true,
    minify: true,
    format: 'iife',
    target: 'es2022',
    legalComments: 'none',
    logLevel: 'silent',
    logOverride: { 'import-is-undefined': 'error', 'empty-import-meta': 'error' },
    metafile: true,
    write: false,
  });
  return [...licences(metafile), ...outputFiles.map(({ text }) => text)].join('\n');
}

function licences({ inputs }: Metafile): string[] {
  const folderPattern = /^(?:.*\/)?node_modules\/(?:@[^/]+\/)?[^/]+/;
  const paths = Object.keys(inputs).filter((path) => !path.startsWith('(disabled):'));
  const folders = new Set(paths.flatMap((path) => folderPattern.exec(path) ?? []));
  return Array.from(folders, (folder) => {
    const name = folder.replace(/.*node_modules\//, '');
    const file = readdirSync(packagePath(folder)).find((entry) => /^licen[cs]e/i.test(entry));
    if (file === undefined) throw new Error(`the package ${name} has no licence file to bundle`);
    return `/*! ${name}\n${readFileSync(packagePath(`${folder}/${file}`), 'utf8')}*/`;
  });
}
