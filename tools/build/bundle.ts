/**
 * The last build step: bundles the CLI into a few chunks, because resolving and reading hundreds of
 * modules is a large part of start-up time. Each command still loads only the chunks that it needs.
 * It also builds the two small packages, a CommonJS copy of `highwater/testing`, the web console and
 * the lab.
 */

import {
  chmodSync,
  existsSync,
  globSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { posix } from 'node:path';
import { build } from 'esbuild';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { consoleGuides } from '../console/guides.ts';
import { buildClientPackage } from './client-package.ts';
import { commonJsOptions } from './commonjs.ts';
import { buildLabPage } from './lab-page.ts';
import { buildTestingPackage } from './testing-package.ts';

const chunkDirectory = 'command';

removeOrphans();

const { metafile } = await build({
  absWorkingDir: packagePath('.'),
  entryPoints: ['tools/cli/cli.ts', 'tools/cli/lesson-node.ts'],
  outbase: '.',
  outdir: 'dist',
  chunkNames: `${chunkDirectory}/[name]-[hash]`,
  bundle: true,
  splitting: true,
  packages: 'external',
  platform: 'node',
  format: 'esm',
  target: 'node26',
  metafile: true,
});
// Chunks are named by content hash, so stale ones would pile up and be packed. Remove only those,
// since a running cluster may still load the current ones.
for (const name of readdirSync(packagePath(`dist/${chunkDirectory}`))) {
  const chunk = `dist/${chunkDirectory}/${name}`;
  if (chunk in metafile.outputs) continue;
  rmSync(packagePath(chunk));
  // Node never removes a file from the command's compile cache.
  rmSync(packagePath('dist/.cache'), { recursive: true, force: true });
}
chmodSync(packagePath('dist/tools/cli/highwater.cjs'), 0o755);

await buildClientPackage();
await buildTestingPackage();

// Jest cannot require an ES module. Node and bundlers can, and skip this copy through the
// `module-sync` and `module` export conditions.
await build({
  entryPoints: [packagePath('tools/testing/index.ts')],
  outfile: packagePath('dist/commonjs/testing.cjs'),
  packages: 'external',
  ...commonJsOptions,
});

// The web console includes its libraries, so it must carry their licences.
const licences = ['preact', 'uplot'].map(
  (name) => `/*! ${name}\n${readFileSync(packagePath(`node_modules/${name}/LICENSE`), 'utf8')}*/`,
);
await build({
  absWorkingDir: packagePath('tools/console/web'),
  entryPoints: ['app.tsx', 'report.tsx', 'app.css', 'index.html', 'icon.svg'],
  outdir: packagePath('dist/tools/console/web'),
  loader: { '.html': 'copy', '.svg': 'copy' },
  banner: { js: licences.join('\n') },
  bundle: true,
  minify: true,
  format: 'esm',
  target: 'es2022',
});
await buildLabPage(licences.join('\n'));
// Nodes serve the guides as plain text and without the other pages, so links become paths in the docs.
for (const name of consoleGuides) {
  const text = readFileSync(packagePath(`docs/operations/${name}`), 'utf8').replaceAll(
    /\[([^\]]+)\]\((?!https?:|#)([^)]+)\)/g,
    (_, label: string, target: string) => `${label} (${posix.join('docs/operations', target)})`,
  );
  writeFileSync(packagePath(`dist/tools/console/web/${name}`), text);
}

/** `tsc` keeps the output of a source that has moved, which would be packed, or be run by mistake. */
function removeOrphans(): void {
  const dist = packagePath('dist');
  const compiled = '{proto,broker,controller,client,tools}/**/*.*';
  for (const path of globSync(compiled, { cwd: dist, exclude: ['tools/console/web/**'] })) {
    const source = path.replace(/\.(d\.ts|js)$/, '.ts').replace(/\.(d\.cts|cjs)$/, '.cts');
    if (!existsSync(packagePath(source))) rmSync(posix.join(dist, path));
  }
}
