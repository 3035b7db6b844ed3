import { HighwaterError } from '../../proto/model/errors.ts';

/** The location of an object store, parsed from an `s3://` or `file://` URL. */
export type StorageLocation = DirectoryLocation | S3Location;

interface DirectoryLocation {
  readonly kind: 'directory';
  readonly url: string;
  readonly path: string;
}

export interface S3Location {
  readonly kind: 's3';
  /** The URL without its parameters. */
  readonly url: string;
  readonly bucket: string;
  /** Empty, or ends with a slash. */
  readonly prefix: string;
  readonly region: string | undefined;
  /** The origin of an S3-compatible service. */
  readonly endpoint: string | undefined;
}

/** Whether `key` consists of plain names, which need no escaping and cannot leave their folder. */
export function isObjectKey(key: string): boolean {
  return key.split('/').every((name) => /^[\w-][\w.-]*$/.test(name));
}

/** Whether `text` is an HTTP origin, without credentials or a path. */
export function isEndpoint(text: string): boolean {
  return /^https?:\/\/[\w.:[\]-]+\/?$/.test(text) && URL.canParse(text);
}

/** Throws INVALID_CONFIG. The message names `label` and never quotes the URL, which may hold a secret. */
export function parseStorageUrl(text: string, label: string): StorageLocation {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  const parsed = url?.protocol === 's3:' ? parseS3(url) : parseDirectory(text, url);
  if (typeof parsed !== 'string') return parsed;
  throw new HighwaterError('INVALID_CONFIG', `invalid URL in ${label}: ${parsed}`);
}

function parseDirectory(text: string, url: URL | undefined): DirectoryLocation | string {
  if (url === undefined || !/^file:\/\/\/[^?#]+$/.test(text))
    return 'expected s3://bucket/prefix or file:///absolute/path';
  try {
    return {
      kind: 'directory',
      url: url.href.replace(/\/$/, ''),
      path: decodeURIComponent(url.pathname),
    };
  } catch {
    return 'write a percent sign in a path as %25';
  }
}

function parseS3(url: URL): S3Location | string {
  const { region, endpoint, ...unknown } = Object.fromEntries(url.searchParams);
  const path = url.pathname.replaceAll(/^\/|\/$/g, '');
  if (url.href.includes('@'))
    return 'it must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
  if (!/^[a-z\d][a-z\d._-]+$/.test(url.host))
    return 'expected a bucket name after s3://; name a server with ?endpoint=https://host:port';
  if (path !== '' && !isObjectKey(path))
    return 'the prefix may contain only letters, digits, dots, underscores, dashes and slashes';
  if (Object.keys(unknown).length > 0 || url.hash !== '')
    return 'the only parameters are region and endpoint';
  if (region !== undefined && !/^[\w-]+$/.test(region))
    return 'expected a region such as eu-west-1';
  if (endpoint !== undefined && !isEndpoint(endpoint))
    return 'expected an endpoint such as https://host:port';
  const prefix = path === '' ? '' : `${path}/`;
  return {
    kind: 's3',
    url: `s3://${url.host}/${prefix}`.slice(0, -1),
    bucket: url.host,
    prefix,
    region,
    endpoint,
  };
}
