import { HighwaterError } from '../../model/errors.ts';

/** Must match `engines` in package.json, and the executable's own check. */
const minVersion = 26;

/**
 * Throws on an older Node, where the code would load and then fail on a missing built-in. npm only
 * warns when it installs a package there. Bun and Deno report the Node version that they match.
 */
export function rejectOldNode(): void {
  const { node } = process.versions;
  if (Number.parseInt(node, 10) < minVersion)
    throw new HighwaterError(
      'UNSUPPORTED_VERSION',
      `Node ${minVersion} or later is required, but this is ${node}; upgrade Node, or Bun or Deno if you use one of them`,
    );
}
