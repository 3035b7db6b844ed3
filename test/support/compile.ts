/** Vitest's global setup: brings `dist/` up to date, because tests run the compiled command. */
import { execSync } from 'node:child_process';
import { root } from './repository.ts';

export function setup(): void {
  execSync('npm run -s compile', { cwd: root, stdio: 'inherit' });
}
