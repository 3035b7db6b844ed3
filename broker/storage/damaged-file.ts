import { HighwaterError } from '../../proto/model/errors.ts';

/** The error with which a node refuses to start on a file that it cannot rebuild. */
export function damagedFile(
  path: string,
  problem: string,
  fix = 'Keep a copy of the data directory, and start the node with an empty one',
): HighwaterError {
  const message = `${path} ${problem}. ${fix}; see docs/operations/damaged-storage.md.`;
  return new HighwaterError('CORRUPT_LOG', message, { details: { path } });
}
