/**
 * The last step of a build: the command in few files, since finding and reading hundreds of modules is a good part of
 * a node's start. A verb still loads only what it needs. What programs import stays as `tsc` has written it.
 */
import { chmodSync, readdirSync, rmSync } from 'node:fs';
import { build } from 'esbuild';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';

const pieces = 'command';

const { metafile } = await build({
  absWorkingDir: packagePath('.'),
  entryPoints: ['broker/main/cli.ts'],
  outbase: '.',
  outdir: 'dist',
  chunkNames: `${pieces}/[name]-[hash]`,
  bundle: true,
  splitting: true,
  packages: 'external',
  platform: 'node',
  format: 'esm',
  target: 'node20',
  metafile: true,
});
// Pieces are named by their content, so those of earlier builds would be packed. The others stay: a cluster may be running.
for (const name of readdirSync(packagePath(`dist/${pieces}`))) {
  const piece = `dist/${pieces}/${name}`;
  if (!(piece in metafile.outputs)) rmSync(packagePath(piece));
}
chmodSync(packagePath('dist/broker/main/highwater.cjs'), 0o755);
