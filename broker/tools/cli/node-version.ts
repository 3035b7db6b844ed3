/** Must match `engines` in package.json, which npm does not enforce. */
const minVersion = [20, 19] as const;

/** Returns an error message if this Node version is too old. */
export function checkNodeVersion(version: string): string | undefined {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (major > minVersion[0] || (major === minVersion[0] && minor >= minVersion[1]))
    return undefined;
  return `Node ${minVersion.join('.')} or later is required, but this is ${version}`;
}
