import { expect, it } from 'vitest';
import { checkNodeVersion } from '../../../broker/main/node-version.ts';
import { textOf } from '../../house/sources.ts';

it('rejects exactly the versions below the minimum in package.json', () => {
  const { engines } = JSON.parse(textOf('package.json')) as { engines: { node: string } };
  const [, major, minor] = /^>=(\d+)\.(\d+)\.0$/.exec(engines.node)?.map(Number) ?? [];
  expect(checkNodeVersion(`${major}.${Number(minor) - 1}.5`)).toMatch(
    /or later is required, but this is/,
  );
  expect(checkNodeVersion(`${Number(major) - 2}.99.0`)).toMatch(/this is 18\.99\.0/);
  for (const fine of [`${major}.${minor}.0`, '22.0.0', '24.21.0', process.versions.node])
    expect(checkNodeVersion(fine)).toBeUndefined();
});
