import type { BuildOptions } from 'esbuild';

/** Bundles as CommonJS that also runs under Jest, which has no `import()` or `import.meta`. */
export const commonJsOptions: BuildOptions = {
  bundle: true,
  platform: 'node',
  format: 'cjs',
  target: 'node26',
  supported: { 'dynamic-import': false },
  define: { 'import.meta.url': 'libraryUrl' },
  banner: {
    js: `'use strict';\nconst libraryUrl = require('node:url').pathToFileURL(__filename).href;`,
  },
};
