/**
 * Access control for the HTTP listener: who a caller is, and which of the metrics it may see.
 *
 * When no token is required, the Host header must name this machine. That prevents DNS rebinding,
 * where a malicious site points its own name at this address and reads it through a visitor's browser.
 */
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort, isLoopback } from '../../../proto/model/network/host-port.ts';
import type { NodeConfig } from '../../config/node-settings.ts';
import type { SeriesFilter } from '../../metrics/registry.ts';
import type { AccessControl } from '../../security/access-control.ts';
import { type Credentials, type Principal, permissionsKey } from '../../security/authenticator.ts';
import { usesHttps } from '../../security/certificates.ts';
import { authenticationPolicy } from '../../security/login/policy.ts';
import { verifiedSubject } from './http-server.ts';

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

/**
 * Where client certificates are the only protection, a user needs one to see any name. The brokers
 * cannot check this, because the console connects to them with the node's certificate.
 */
export function lacksRequiredCertificate(config: NodeConfig, caller: HttpCaller): boolean {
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
export async function admit(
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

export function hostName(header = ''): string {
  return header.replace(/:\d+$/, '').toLowerCase();
}
