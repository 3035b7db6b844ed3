/** Another build of Highwater, to run beside this one. */
import { existsSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { UsageError } from '../../tools/lib/command-line/command.ts';

/** Like BENCH_PEERS, this has no HIGHWATER_ prefix because nodes would reject it. */
export const baselinePath = process.env['BENCH_BASELINE'];

/** The executable of a built checkout. */
export function programOf(checkout: string): string {
  const manifest = JSON.parse(readFileSync(requireFile(checkout, 'package.json'), 'utf8')) as {
    bin: { highwater: string };
  };
  return requireFile(checkout, manifest.bin.highwater);
}

function requireFile(checkout: string, name: string): string {
  const path = resolve(checkout, name);
  if (existsSync(path)) return path;
  const fix = 'check BENCH_BASELINE, and run "npm ci && npm run -s compile" there';
  throw new UsageError(`"${checkout}" is not a built checkout, because ${path} is missing; ${fix}`);
}
