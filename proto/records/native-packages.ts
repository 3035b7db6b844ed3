/**
 * Loads packages that contain native code. A bundler cannot include those files, so
 * the names are passed as arguments, which it does not follow. A bundled application finds the
 * packages at run time if they are installed beside it.
 */
import { createRequire } from 'node:module';

export function importNative(name: string): Promise<unknown> {
  return import(name);
}

export function requireNative(name: string): unknown {
  // A CommonJS bundle has no `import.meta.url`.
  return createRequire(import.meta.url ?? __filename)(name);
}
