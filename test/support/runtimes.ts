/** The other JavaScript runtimes on which the client is tested. `npm run install-optional` installs them from npm. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { toolsPath } from './conda.ts';

/** The guide to Bun and Deno names these versions. */
export const runtimeVersions = { bun: '1.5.0', deno: '2.9.11' } as const;

/** The path of a runtime's program, or undefined if it is not installed. */
export function runtimeProgram(name: keyof typeof runtimeVersions): string | undefined {
  const path = join(toolsPath, name, 'node_modules/.bin', name);
  return existsSync(path) ? path : undefined;
}
