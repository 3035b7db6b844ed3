import { HighwaterError } from '../../proto/model/errors.ts';

/**
 * The error for a data directory or bucket that another version wrote. `startAfresh` says how to
 * continue without the data, if it is older.
 */
export function unsupportedFormat(
  details: {
    readonly path: string;
    readonly format: number;
    readonly supported: number;
    readonly newest?: number;
  },
  startAfresh: string,
): HighwaterError {
  const { path, format, supported, newest } = details;
  const known = newest === undefined ? `format ${supported}` : `formats ${supported} to ${newest}`;
  const [age, fix] =
    format > supported
      ? ['a newer', 'Upgrade Highwater to use it']
      : ['an older', `Read it with the version that wrote it, or ${startAfresh}`];
  return new HighwaterError(
    'UNSUPPORTED_VERSION',
    `${path} was written by ${age} version of Highwater, in format ${format}; this version reads only ${known}, and has not changed it. ${fix}.`,
    { details },
  );
}
