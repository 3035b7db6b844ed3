/** Checks that `npm ci` works anywhere and prints no warnings. */
import { createRequire } from 'node:module';
import { describe, expect, it } from 'vitest';
import { readProjectFile } from './support/repository.ts';

const require = createRequire(import.meta.url);
const satisfies = require('semver/functions/satisfies') as (
  version: string,
  range: string,
) => boolean;

interface LockedPackage {
  readonly engines?: { readonly node?: string };
  readonly deprecated?: string;
  readonly resolved?: string;
  readonly hasInstallScript?: boolean;
}

const manifest = JSON.parse(readProjectFile('package.json')) as {
  engines: { node: string };
  allowScripts: Record<string, boolean>;
};
const { packages } = JSON.parse(readProjectFile('package-lock.json')) as {
  packages: Record<string, LockedPackage>;
};

function namesOf(matches: (locked: LockedPackage) => boolean): string[] {
  return Object.entries(packages)
    .filter(([, locked]) => matches(locked))
    .map(([path]) => path.replace(/.*node_modules\//, ''));
}

describe('package-lock.json', () => {
  it('has only packages that run on the oldest supported Node', () => {
    const oldest = `${manifest.engines.node.replace('>=', '')}.0.0`;
    expect(namesOf(({ engines }) => !satisfies(oldest, engines?.node ?? '*'))).toEqual([]);
  });

  it('has no deprecated packages', () => {
    expect(namesOf(({ deprecated }) => deprecated !== undefined)).toEqual([]);
  });

  it('names no registry: install with --omit-lockfile-registry-resolved', () => {
    expect(namesOf(({ resolved }) => resolved !== undefined)).toEqual([]);
  });

  it('has only install scripts that allowScripts in package.json covers', () => {
    const withScripts = namesOf(({ hasInstallScript }) => hasInstallScript === true);
    expect(withScripts.filter((name) => !(name in manifest.allowScripts))).toEqual([]);
  });
});
