/** Addresses of hosts: one way to write them and to read them, for settings, certificates and dials alike. */

export interface Address {
  readonly host: string;
  readonly port: number;
}

/** An address as it is written, told and dialled: an IPv6 host stands in brackets, or the port would be a part of it. */
export function formatHostPort({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Reads what `hostPort` writes. Undefined for a text that does not end in a port, from 0 to 65535. */
export function parseHostPort(text: string): Address | undefined {
  const [, host, port] = /^(.*):(\d{1,5})$/.exec(text) ?? [];
  if (host === undefined || Number(port) > 65_535) return undefined;
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(port) };
}

/** An IP address and no name: TLS does not ask for one as a server name. */
export function isIpAddress(host: string): boolean {
  return host.includes(':') || /^\d+(\.\d+){3}$/.test(host);
}

/** Only this machine reaches it. A name that begins like such an address may stand for any. */
export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127(\.\d{1,3}){1,3}$/.test(host);
}

/** Every address of a machine: one can listen there, but not be found. */
export function isWildcardAddress(host: string): boolean {
  return /^[0:.]+$/.test(host);
}
