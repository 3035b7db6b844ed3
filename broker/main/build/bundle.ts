/**
 * The last build step: bundles the CLI into a few chunks, because resolving and reading hundreds of
 * modules is a large part of start-up time. Each command still loads only the chunks that it needs.
 * The library entry points stay as `tsc` emitted them.
 */
import { chmodSync, readdirSync, rmSync } from 'node:fs';
import { build } from 'esbuild';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';

const chunkDirectory = 'command';

const { metafile } = await build({
  absWorkingDir: packagePath('.'),
  entryPoints: ['broker/main/cli.ts'],
  outbase: '.',
  outdir: 'dist',
  chunkNames: `${chunkDirectory}/[name]-[hash]`,
  bundle: true,
  splitting: true,
  packages: 'external',
  platform: 'node',
  format: 'esm',
  target: 'node20',
  metafile: true,
});
// Chunks are named by content hash, so stale ones would pile up and be packed. Remove only those,
// since a running cluster may still load the current ones.
for (const name of readdirSync(packagePath(`dist/${chunkDirectory}`))) {
  const chunk = `dist/${chunkDirectory}/${name}`;
  if (!(chunk in metafile.outputs)) rmSync(packagePath(chunk));
}
chmodSync(packagePath('dist/broker/main/highwater.cjs'), 0o755);
