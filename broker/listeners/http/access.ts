/**
 * Who may look at the dashboard. On loopback everybody on this machine, as with the other listeners;
 * beyond it nobody, unless that is said. It changes nothing in any case.
 *
 * Where no token is asked for, the name in the Host header must be one of this machine: a page of another site
 * that made its own name point here would otherwise read records through the browser of whoever visits it. That
 * holds beyond loopback too, as in a container whose port is published on the loopback of its host.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { isIpAddress, isLoopback } from '../../../proto/model/host-port.ts';
import type { NodeSettings } from '../../../proto/model/node-settings.ts';
import { hostAndPort } from '../../main/addresses.ts';
import type { Authorizer, Credentials, Principal } from '../../security/authorizer.ts';
import { parseBearerToken } from '../../security/token-authorizer.ts';

export type DashboardAccess =
  | { readonly kind: 'off'; readonly reason: string }
  | { readonly kind: 'on'; readonly asksForToken: boolean; readonly isLoopback: boolean };

/** As the settings say. */
export function dashboardAccess(settings: NodeSettings): DashboardAccess {
  const choice = settings.get('dashboard') ?? 'auto';
  const at = hostAndPort(settings.get('http-listen') ?? '');
  const asksForToken = (settings.get('tokens-file') ?? '') !== '';
  if (choice === 'off') return { kind: 'off', reason: 'the setting dashboard is off' };
  // It asks for no certificate, and without TLS tokens and records would cross the network in the clear.
  const mayBePlain = settings.get('insecure-listen') === 'true';
  if (choice === 'auto' && !at.isLoopback && !(asksForToken && mayBePlain)) {
    const reason = 'beyond loopback it needs the setting dashboard on';
    return { kind: 'off', reason };
  }
  return { kind: 'on', asksForToken, isLoopback: at.isLoopback };
}

/** Whether the browser was led here under a name of this machine. */
export function isOwnHost(host: string | undefined): boolean {
  const name = nameIn(host);
  return isLoopback(name === '[::1]' ? '::1' : name);
}

/** The same where it listens beyond loopback: also under any address, and the names that its settings give it. */
export function isKnownHost(host: string | undefined, settings: NodeSettings): boolean {
  const name = nameIn(host);
  const own = [
    'http-listen',
    'listen',
    'peer-listen',
    'advertised-listen',
    'advertised-peer-listen',
  ];
  const isGiven = name !== '' && own.some((setting) => nameIn(settings.get(setting)) === name);
  return isOwnHost(host) || isGiven || isIpAddress(name);
}

/** Throws PERMISSION_DENIED for a request under a name that is not its own. */
export function checkHost(isOwn: boolean): void {
  if (!isOwn)
    throw new HighwaterError('PERMISSION_DENIED', 'the Host header names another machine');
}

/** Metrics name topics too. Beyond loopback they are scraped under names that the node does not know. */
export function checkScraperHost(host: string | undefined, settings: NodeSettings): void {
  const at = hostAndPort(settings.get('http-listen') ?? '');
  if (at.isLoopback && (settings.get('tokens-file') ?? '') === '') checkHost(isOwnHost(host));
}

function nameIn(host = ''): string {
  return host.replace(/:\d+$/, '').toLowerCase();
}

/** Who asks; throws UNAUTHENTICATED or PERMISSION_DENIED if that is nobody who may look. */
export function checkReader(
  authorizer: Authorizer,
  headers: IncomingHttpHeaders,
  certificateSubject?: string,
): Principal {
  const principal = authorizer.authenticate(callerOf(headers, certificateSubject));
  authorizer.authorize(principal, 'read', { kind: 'cluster' });
  return principal;
}

/** What a request shows, as a call would. */
export function callerOf(
  { authorization }: IncomingHttpHeaders,
  certificateSubject?: string,
): Credentials {
  return { headers: authorization === undefined ? {} : { authorization }, certificateSubject };
}

/** The token that a browser sent, to be shown to brokers in its name. */
export function tokenOf(headers: IncomingHttpHeaders): string | undefined {
  return parseBearerToken(headers.authorization);
}
