import { fileURLToPath } from 'node:url';

/** Path of the compiled `highwater` executable, to be run with `node`. */
export const builtCommand = fileURLToPath(
  new URL('../../dist/tools/cli/highwater.cjs', import.meta.url),
);
