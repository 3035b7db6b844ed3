/**
 * Loads and reloads a node's TLS files. New connections use the latest certificates; existing
 * connections stay open.
 *
 * The certificate, key and CA in use always match. Operators replace the files one at a time, so a
 * mismatched set is ignored until a later reload finds it complete.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { checkChain } from '../../proto/link/node/certificate-checks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { isLoopback } from '../../proto/model/network/host-port.ts';
import type { ClientTls } from '../../proto/rpc/grpc/connector.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import {
  type ReloadableTls,
  type ServerTls,
  validateCaCertificate,
} from '../../proto/runtime/node/tls.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import {
  checkClientCa,
  checkClientHost,
  checkNodeCertificate,
  isSharedWithClients,
} from './certificate-check.ts';
import { type CertificatePath, earliestExpiryMs, findCertificatePath } from './certificate-path.ts';
import { type Reloadable, reloadable } from './reloadable.ts';

export interface Certificates {
  readonly cert: Buffer;
  readonly key: Buffer;
  /** The CA bundle from `tls-ca`. Without it, nodes do not authenticate each other. */
  readonly ca: Buffer | undefined;
  /** The CA bundle from `tls-client-ca`, which the peer port does not trust. */
  readonly clientCa?: Buffer | undefined;
  /** The earliest expiry on the path from the node's certificate to its root. */
  readonly expiresMs: number;
}

export type NodeCertificates = Reloadable<Certificates>;

interface CertificateDependencies {
  readonly logger: Logger;
  readonly clock: Clock;
  readonly readFile: (path: string) => Buffer;
}

/** Returns undefined if TLS is off. Throws INVALID_CONFIG for incomplete or invalid settings. */
export function openCertificates(
  config: NodeConfig,
  dependencies: CertificateDependencies,
): NodeCertificates | undefined {
  const problem = checkTlsSettings(config);
  if (problem !== undefined) throw new HighwaterError('INVALID_CONFIG', problem);
  const { tlsCert, tlsKey } = config;
  if (tlsCert === undefined || tlsKey === undefined) return undefined;
  const { logger } = dependencies;
  const certificates = reloadable({
    read: () => readCertificates({ ...config, tlsCert, tlsKey }, dependencies),
    equals: areEqual,
    onReloaded({ cert }) {
      warnIfHostMismatch(cert, config, logger);
      const { subject, validTo } = new X509Certificate(cert);
      logger.info('certificates-reloaded', 'Reloaded the TLS certificates for new connections.', {
        subject,
        validTo,
      });
    },
    onError(message) {
      logger.warn(
        'certificates-reload-failed',
        'Could not reload the TLS certificates; the previous ones remain in use.',
        { message },
      );
    },
  });
  warnIfHostMismatch(certificates.current.cert, config, logger);
  if (
    isSharedWithClients(config) &&
    config.tlsClientCa === undefined &&
    config.tlsPeerNames.length === 0
  )
    logger.warn(
      'ca-shared-with-clients',
      'Clients and nodes share tls-ca, so a client certificate that also allows server use has full control through the peer port. Set tls-client-ca or tls-peer-names.',
    );
  return certificates;
}

/**
 * HTTP on loopback stays plaintext unless the console needs certificates: it crosses no network, and
 * local tools then need no CA.
 */
export function usesHttps(config: NodeConfig): boolean {
  return (
    config.tlsCert !== undefined &&
    (config.consoleRequiresCertificate || !isLoopback(config.httpListen.host))
  );
}

/**
 * TLS options for the client and HTTP listeners. They trust the nodes' CA too, because the web console
 * connects with its node's certificate.
 */
export function listenerTls(certificates: NodeCertificates, isMutual: boolean): ReloadableTls {
  const toServerTls = ({ cert, key, ca, clientCa }: Certificates): ServerTls => ({
    cert,
    key,
    ...(ca && isMutual
      ? { clientCa: clientCa ? Buffer.concat([ca, Buffer.from('\n'), clientCa]) : ca }
      : {}),
  });
  return {
    get current() {
      return toServerTls(certificates.current);
    },
    onReload: (listener) => certificates.onChange((next) => listener(toServerTls(next))),
  };
}

/** TLS options for the HTTP listener, or undefined if it is in plaintext. */
export function httpTls(
  certificates: NodeCertificates | undefined,
  config: NodeConfig,
): ReloadableTls | undefined {
  if (certificates === undefined || !usesHttps(config)) return undefined;
  return listenerTls(
    certificates,
    config.requiresClientCertificates || config.consoleRequiresCertificate,
  );
}

/** TLS options by listener name, undefined for those in plaintext. */
export function namedListenerTls(
  certificates: NodeCertificates | undefined,
  config: NodeConfig,
): Map<string, ReloadableTls | undefined> {
  return new Map(
    config.listeners.map(({ name, transport }) => [
      name,
      certificates && transport !== 'plaintext'
        ? listenerTls(certificates, transport === 'mtls')
        : undefined,
    ]),
  );
}

/** TLS options for a node acting as a client of its cluster. Trusts a self-signed certificate. */
export function internalClientTls({ cert, key, ca }: Certificates): ClientTls {
  const leaf = new X509Certificate(cert);
  const trusted = ca ?? (leaf.checkIssued(leaf) ? cert : undefined);
  return { cert, key, ...(trusted === undefined ? {} : { ca: trusted }) };
}

/** Finds partial TLS settings, which would leave traffic unencrypted while looking secure. */
function checkTlsSettings(config: NodeConfig): string | undefined {
  const { tlsCert, tlsKey, tlsCa, peerListen, insecureListen } = config;
  if ((tlsCert === undefined) !== (tlsKey === undefined))
    return 'tls-cert and tls-key must be set together';
  if (tlsCa === undefined) {
    if (config.tlsClientCa !== undefined) return 'tls-client-ca requires tls-ca';
    if (config.tlsPeerNames.length > 0) return 'tls-peer-names requires tls-ca';
    if (config.consoleRequiresCertificate) return 'console-client-auth=required requires tls-ca';
  }
  if (tlsCert === undefined)
    return tlsCa === undefined ? undefined : 'tls-ca requires tls-cert and tls-key';
  if (tlsCa !== undefined || isLoopback(peerListen.host) || insecureListen) return undefined;
  return 'a non-loopback peer-listen requires tls-ca, or peer links would be unauthenticated plaintext; set tls-ca (with tls-client-auth=none if clients have no certificates), or set insecure-listen';
}

function readCertificates(
  config: NodeConfig & { readonly tlsCert: string; readonly tlsKey: string },
  { clock, readFile }: CertificateDependencies,
): Certificates {
  const nowMs = clock.wall();
  let files: Omit<Certificates, 'expiresMs'>;
  let path: CertificatePath;
  let keyMatches: boolean;
  let clientCaProblem: string | undefined;
  try {
    files = {
      cert: readFile(config.tlsCert),
      key: readFile(config.tlsKey),
      ca: config.tlsCa === undefined ? undefined : readFile(config.tlsCa),
      clientCa: config.tlsClientCa === undefined ? undefined : readFile(config.tlsClientCa),
    };
    for (const ca of [files.ca, files.clientCa]) if (ca !== undefined) validateCaCertificate(ca);
    clientCaProblem = checkClientCa(files.clientCa, files.ca);
    // With a malformed chain, grpc-js would silently drop every new connection.
    checkChain(files.cert);
    keyMatches = new X509Certificate(files.cert).checkPrivateKey(createPrivateKey(files.key));
    path = findCertificatePath(files.cert, files.ca, nowMs);
  } catch (cause) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `cannot read the certificates (tls-cert, tls-key, tls-ca, tls-client-ca): ${String(cause)}`,
      { cause },
    );
  }
  const problem = keyMatches
    ? (clientCaProblem ?? checkNodeCertificate(files.cert, path, config, nowMs))
    : 'tls-key does not match the certificate in tls-cert';
  if (problem !== undefined) throw new HighwaterError('INVALID_CONFIG', problem);
  return { ...files, expiresMs: earliestExpiryMs(path.certificates) };
}

function warnIfHostMismatch(cert: Buffer, config: NodeConfig, logger: Logger): void {
  const reason = checkClientHost(cert, config);
  if (reason === undefined) return;
  logger.warn(
    'certificate-host-mismatch',
    'The certificate does not cover the advertised address. Clients will reject it unless a proxy terminates TLS with another certificate.',
    { reason },
  );
}

function areEqual(a: Certificates, b: Certificates): boolean {
  return (['cert', 'key', 'ca', 'clientCa'] as const).every(
    (file) => a[file]?.toString() === b[file]?.toString(),
  );
}
