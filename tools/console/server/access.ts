/**
 * Access control for the web console.
 *
 * Unlike `/metrics`, the console checks the Host header on non-loopback addresses too, because a
 * container's port may be published on the loopback interface of its host.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { NodeConfig } from '../../../broker/config/node-settings.ts';
import {
  admit,
  describeCaller,
  hostName,
  lacksRequiredCertificate,
  requireLoopbackHost,
} from '../../../broker/listeners/http/access.ts';
import { verifiedSubject } from '../../../broker/listeners/http/http-server.ts';
import type { AccessControl } from '../../../broker/security/access-control.ts';
import type { Principal } from '../../../broker/security/authenticator.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { isIpAddress, isLoopback } from '../../../proto/model/network/host-port.ts';

export type ConsoleAccess =
  | { readonly kind: 'off'; readonly reason: string }
  | { readonly kind: 'on'; readonly requiresToken: boolean };

export function consoleAccess(config: NodeConfig): ConsoleAccess {
  const { httpListen, insecureListen } = config;
  const requiresToken = config.requiresAuthentication;
  if (config.console === 'off')
    return { kind: 'off', reason: 'the web console is disabled by console=off' };
  // Exposing the console is opt-in: by default it needs no client certificate, and without TLS it
  // sends tokens and records in plaintext.
  if (
    config.console === 'auto' &&
    !isLoopback(httpListen.host) &&
    !(requiresToken && insecureListen)
  ) {
    const reason =
      'the web console is disabled on non-loopback addresses; set console=on to enable it';
    return { kind: 'off', reason };
  }
  return { kind: 'on', requiresToken };
}

/** Explains why `console-client-auth` keeps a browser out, or returns undefined. */
export function certificateRefusal(
  config: NodeConfig,
  request: IncomingMessage,
): string | undefined {
  return config.consoleRequiresCertificate && verifiedSubject(request) === undefined
    ? 'the web console needs a trusted client certificate, because console-client-auth is required'
    : undefined;
}

/** Throws unless the request may use the console's API. */
export function checkConsoleRequest(
  config: NodeConfig,
  access: AccessControl,
  request: IncomingMessage,
): Promise<Principal> {
  const { headers } = request;
  const availability = consoleAccess(config);
  if (availability.kind === 'off')
    throw new HighwaterError('PERMISSION_DENIED', availability.reason);
  if (!availability.requiresToken && !isExternalHostOfNode(headers.host, config))
    requireLoopbackHost(headers.host);
  rejectOtherSites(headers);
  const refusal = certificateRefusal(config, request);
  if (refusal !== undefined) throw new HighwaterError('PERMISSION_DENIED', refusal);
  const caller = describeCaller(request);
  if (lacksRequiredCertificate(config, caller))
    throw new HighwaterError(
      'PERMISSION_DENIED',
      'the web console needs a client certificate, because tls-client-auth is required; set super-user or tokens-file to sign in instead',
    );
  // Client certificates are ignored here. The console calls brokers on the user's behalf, and only
  // a token or password can be forwarded.
  return admit(config, access, { ...caller, certificateSubject: undefined });
}

/**
 * Rejects requests that a browser makes for another site. That site cannot read the response, but
 * it could time searches to guess the contents of records, or use up the live feed's connections.
 */
export function rejectOtherSites({ 'sec-fetch-site': site }: IncomingHttpHeaders): void {
  if (site === 'cross-site' || site === 'same-site')
    throw new HighwaterError(
      'PERMISSION_DENIED',
      "API requests are only accepted from the web console's own page",
    );
}

/** A non-loopback listener also accepts any IP address and the host names in its config. */
function isExternalHostOfNode(header: string | undefined, config: NodeConfig): boolean {
  const { httpListen, listen, peerListen, advertisedListen, advertisedPeerListen } = config;
  if (isLoopback(httpListen.host)) return false;
  const name = hostName(header);
  const configured = [httpListen, listen, peerListen, advertisedListen, advertisedPeerListen];
  return isIpAddress(name) || configured.some((address) => address?.host.toLowerCase() === name);
}

/**
 * Prevents cross-site request forgery: a change must come from the same origin, with a custom
 * header. Another site would need a CORS preflight to send that header, and none is ever granted.
 */
export function requireSameOrigin({ headers }: IncomingMessage): void {
  const { origin, host, 'sec-fetch-site': site } = headers;
  // Prefer the browser's own verdict, because a reverse proxy may rewrite the Host header.
  const isSameOrigin =
    site === undefined
      ? origin === undefined || origin.replace(/^https?:\/\//, '') === host
      : site === 'same-origin';
  if (!isSameOrigin || headers['x-highwater-control'] !== '1')
    throw new HighwaterError(
      'PERMISSION_DENIED',
      "changes are only accepted from the web console's own page",
    );
}

/**
 * Explains why the console rejects changes, or returns undefined. The console reaches the brokers
 * from this machine and with the node's certificate, which must not give write access to someone
 * whom the client listener would turn away.
 */
export function readOnlyReason(
  config: NodeConfig,
  certificateSubject: string | undefined,
): string | undefined {
  if (config.consoleReadOnly)
    return 'the web console is read-only because console-read-only is set';
  if (certificateSubject !== undefined) return undefined;
  const hasTokens = config.requiresAuthentication;
  const isLocal = isLoopback(config.httpListen.host);
  if (config.requiresClientCertificates && !(isLocal && hasTokens))
    return 'the web console is read-only without a client certificate, because tls-client-auth is required';
  if (!isLocal && !hasTokens && (isLoopback(config.listen.host) || !config.insecureListen))
    return 'the web console is read-only on a non-loopback address; set tokens-file to allow changes';
  return undefined;
}
