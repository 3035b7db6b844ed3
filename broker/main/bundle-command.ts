/**
 * The last step of a build: the command in few files, since finding and reading hundreds of modules is a good part of
 * a node's start. A verb still loads only what it needs. What programs import stays as `tsc` has written it.
 */
import { chmodSync, rmSync } from 'node:fs';
import { build } from 'esbuild';
import { packagePath } from './package-files.ts';

const pieces = 'command';

// They are named by their content: those of earlier builds would stay, and be packed.
rmSync(packagePath(`dist/${pieces}`), { recursive: true, force: true });
await build({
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
});
chmodSync(packagePath('dist/broker/main/highwater.cjs'), 0o755);
