/**
 * Access control for the web console and `/metrics`.
 *
 * When no token is required, the Host header must name this machine. That prevents DNS rebinding,
 * where a malicious site points its own name at this address and reads records through a visitor's
 * browser. The console checks it on non-loopback addresses too, because a container's port may be
 * published on the loopback interface of its host.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort, isIpAddress, isLoopback } from '../../../proto/model/host-port.ts';
import type { NodeConfig } from '../../../proto/model/node-settings.ts';
import type { SeriesFilter } from '../../metrics/registry.ts';
import type { AccessControl } from '../../security/access-control.ts';
import { type Credentials, type Principal, permissionsKey } from '../../security/authenticator.ts';
import { usesHttps } from '../../security/certificates.ts';
import { authenticationPolicy } from '../../security/login/policy.ts';
import { verifiedSubject } from './http-server.ts';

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

/** The facts about a request that decide its access, as plain data that can go to another process. */
export interface HttpCaller {
  readonly headers: Pick<IncomingHttpHeaders, 'host' | 'authorization'>;
  /** The client's `host:port`. */
  readonly connection: string;
  readonly certificateSubject: string | undefined;
}

export function describeCaller(request: IncomingMessage): HttpCaller {
  const { host, authorization } = request.headers;
  const { remoteAddress = '', remotePort = 0 } = request.socket;
  return {
    headers: { host, authorization },
    connection: formatHostPort({ host: remoteAddress, port: remotePort }),
    certificateSubject: verifiedSubject(request),
  };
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

/**
 * Where client certificates are the only protection, a user needs one to see any name. The brokers
 * cannot check this, because the console connects to them with the node's certificate.
 */
function lacksRequiredCertificate(config: NodeConfig, caller: HttpCaller): boolean {
  return (
    config.requiresClientCertificates &&
    !config.requiresAuthentication &&
    caller.certificateSubject === undefined
  );
}

/** The series that one client may see. Views with the same key are equal. */
export interface MetricsView {
  readonly key: string;
  readonly isVisible: SeriesFilter;
  readonly principal?: string;
}

/** The metric labels whose values are the names of resources. */
const resourceLabels = [
  ['topic', 'topic'],
  ['group', 'group'],
  ['queue', 'group'],
  ['transactional_id', 'transactional-id'],
  ['lock', 'lock'],
] as const;

/** The view with every series, or with only those that name no resource. */
export function fixedMetricsView(hideNames: boolean): MetricsView {
  return {
    key: hideNames ? '' : 'all',
    isVisible: (labels) =>
      !hideNames ||
      (labels['principal'] === undefined &&
        resourceLabels.every(([label]) => labels[label] === undefined)),
  };
}

/** Returns the access check for `/metrics`, which hides the resources that a client may not describe. */
export function metricsAccessCheck(
  config: NodeConfig,
  access: AccessControl,
): (caller: HttpCaller) => Promise<MetricsView> {
  // On other addresses, scrapers use host names that the node does not know.
  const checksHost = isLoopback(config.httpListen.host) && !config.requiresAuthentication;
  return async (caller) => {
    if (checksHost) requireLoopbackHost(caller.headers.host);
    const principal = await admit(config, access, caller);
    const seesNames = !lacksRequiredCertificate(config, caller);
    return {
      principal: principal.name,
      key: seesNames ? `${principal.host} ${permissionsKey(principal)}` : '',
      isVisible: (labels) =>
        (labels['principal'] === undefined || seesNames) &&
        resourceLabels.every(
          ([label, kind]) =>
            labels[label] === undefined ||
            (seesNames &&
              access.authorizer.allows(principal, 'describe', {
                kind,
                name: String(labels[label]),
              })),
        ),
    };
  };
}

/** Throws UNAUTHENTICATED or PERMISSION_DENIED unless the client may describe the cluster. */
async function admit(
  config: NodeConfig,
  access: AccessControl,
  { headers, connection, certificateSubject }: HttpCaller,
): Promise<Principal> {
  const principal = await access.signIn(
    httpCredentials(headers, certificateSubject),
    connection,
    authenticationPolicy(config, usesHttps(config)),
  );
  if (access.authorizer.allows(principal, 'describe', { kind: 'cluster' })) return principal;
  const { code, message, details } = access.authorizer.deny(principal, 'describe', {
    kind: 'cluster',
  });
  throw new HighwaterError(code, message, { details });
}

export function httpCredentials(
  { authorization }: IncomingHttpHeaders,
  certificateSubject?: string,
): Credentials {
  return { headers: authorization === undefined ? {} : { authorization }, certificateSubject };
}

/** Throws PERMISSION_DENIED unless the Host header is a loopback name or address. */
export function requireLoopbackHost(header: string | undefined): void {
  if (!isLoopbackHost(header))
    throw new HighwaterError(
      'PERMISSION_DENIED',
      'the Host header does not name this machine; use its IP address or localhost',
    );
}

export function isLoopbackHost(header: string | undefined): boolean {
  const name = hostName(header);
  return isLoopback(name === '[::1]' ? '::1' : name);
}

/** A non-loopback listener also accepts any IP address and the host names in its config. */
function isExternalHostOfNode(header: string | undefined, config: NodeConfig): boolean {
  const { httpListen, listen, peerListen, advertisedListen, advertisedPeerListen } = config;
  if (isLoopback(httpListen.host)) return false;
  const name = hostName(header);
  const configured = [httpListen, listen, peerListen, advertisedListen, advertisedPeerListen];
  return isIpAddress(name) || configured.some((address) => address?.host.toLowerCase() === name);
}

function hostName(header = ''): string {
  return header.replace(/:\d+$/, '').toLowerCase();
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
