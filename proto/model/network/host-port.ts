/** Parsing, formatting and classification of `host:port` addresses. */
import { HighwaterError } from '../errors.ts';

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** Formats an address as `host:port`, with an IPv6 host in brackets. */
export function formatHostPort({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/**
 * The inverse of `formatHostPort`. Returns undefined unless the text ends in a port (0 to 65535).
 */
export function parseHostPort(text: string): Address | undefined {
  const [, host, port] = /^(.*):(\d{1,5})$/.exec(text) ?? [];
  if (host === undefined || Number(port) > 65_535) return undefined;
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(port) };
}

/** Parses `host:port` or `[::1]:port`, or throws INVALID_CONFIG. */
export function parseAddress(text: string): Address {
  const address = parseHostPort(text);
  if (address !== undefined) return address;
  throw new HighwaterError(
    'INVALID_CONFIG',
    `invalid address ${JSON.stringify(text)}: expected host:port with a port from 0 to 65535`,
  );
}

/** Whether `host` is an IP address, which TLS does not allow as a server name (SNI). */
export function isIpAddress(host: string): boolean {
  return host.includes(':') || /^\d+(\.\d+){3}$/.test(host);
}

/** Matches the whole host, because a name such as `127.example.com` can resolve to anything. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127(\.\d{1,3}){1,3}$/.test(host);
}

/**
 * Whether `host` is a wildcard such as `0.0.0.0` or `::`, which can be bound but not advertised.
 */
export function isWildcardAddress(host: string): boolean {
  return /^[0:.]+$/.test(host);
}

const ipv4Address = /^(?:::ffff:)?((?:(?:25[0-5]|(?:2[0-4]|1\d|[1-9]?)\d)(?:\.(?!$)|$)){4})$/i;

/**
 * Returns the one spelling of an IP address by which it can be compared, or undefined if `host` is
 * not an address. A dual-stack socket reports its IPv4 clients as `::ffff:10.0.0.1`.
 */
export function canonicalIpAddress(host: string): string | undefined {
  const ipv4 = ipv4Address.exec(host)?.[1];
  if (ipv4 !== undefined || !/^[\da-f:]{2,39}$/i.test(host)) return ipv4;
  const url = `http://[${host}]`;
  return URL.canParse(url) ? new URL(url).hostname.slice(1, -1) : undefined;
}
