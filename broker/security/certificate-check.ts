/**
 * Detects certificate problems before other nodes or clients do. Otherwise a broker that its
 * followers reject could still reach the controllers, be elected leader and stall its partitions.
 *
 * Each check returns a description of the problem, or undefined if there is none.
 */
import { X509Certificate } from 'node:crypto';
import { hasPeerName, isCertifiedFor } from '../../proto/link/node/certificate-checks.ts';
import {
  type Address,
  isLoopback,
  isWildcardAddress,
} from '../../proto/model/network/host-port.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { type CertificatePath, findSharedAuthority, isValidAt } from './certificate-path.ts';

/** A host name that the certificate must cover, and the setting that it comes from. */
type RequiredHost = readonly [setting: string, host: string];

/** The OIDs of `serverAuth` and `clientAuth`. */
const nodeKeyUsages = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];

/** Checks that other nodes would accept this node's certificate. */
export function checkNodeCertificate(
  pem: Buffer,
  path: CertificatePath,
  config: NodeConfig,
  nowMs: number,
): string | undefined {
  const hosts = peerHosts(config);
  return (
    checkValidity(path, nowMs) ??
    checkHosts(pem, hosts) ??
    (hosts.length === 0 ? undefined : checkTrustAndUsage(pem, path, config))
  );
}

/** Checks that the certificate covers the addresses that are advertised to TLS clients. */
export function checkClientHost(pem: Buffer, config: NodeConfig): string | undefined {
  if (!config.roles.includes('broker')) return undefined;
  const named = config.listeners
    .filter(({ transport }) => transport !== 'plaintext')
    .map(({ listen, advertised }) => advertisedHost('listeners', listen, advertised));
  return checkHosts(pem, [
    advertisedHost('listen', config.listen, config.advertisedListen),
    ...named,
  ]);
}

/** Checks that the peer port would refuse the certificates of the clients' CA. */
export function checkClientCa(
  clientCa: Buffer | undefined,
  ca: Buffer | undefined,
): string | undefined {
  const shared = clientCa && ca && findSharedAuthority(clientCa, ca);
  if (shared === undefined) return undefined;
  return `tls-ca also trusts ${shared.subject.replaceAll('\n', ',')} from tls-client-ca, so clients could act as nodes; give clients a separate root, or set tls-peer-names instead of tls-client-ca`;
}

/** Whether any listener asks its clients for a certificate. */
export function usesClientCertificates(config: NodeConfig): boolean {
  return (
    config.requiresClientCertificates ||
    config.consoleRequiresCertificate ||
    config.listeners.some(({ transport }) => transport === 'mtls')
  );
}

/** True if clients with restricted roles may hold certificates from the same CA as the nodes. */
export function isSharedWithClients(config: NodeConfig): boolean {
  return config.requiresAuthentication && usesClientCertificates(config);
}

function checkValidity({ certificates }: CertificatePath, nowMs: number): string | undefined {
  const invalid = certificates.find((certificate) => !isValidAt(certificate, nowMs));
  if (invalid === undefined) return undefined;
  const { subject, validFrom, validTo } = invalid;
  const culprit =
    invalid === certificates[0]
      ? 'tls-cert'
      : `tls-cert depends on ${subject.replaceAll('\n', ',')}, which`;
  const problem =
    nowMs > Date.parse(validTo) ? `expired on ${validTo}` : `is not valid before ${validFrom}`;
  return `${culprit} ${problem}; the current time is ${new Date(nowMs).toISOString()}`;
}

function checkTrustAndUsage(
  pem: Buffer,
  { isTrusted }: CertificatePath,
  config: NodeConfig,
): string | undefined {
  const leaf = new X509Certificate(pem);
  if (!isTrusted)
    return `tls-cert (issuer ${leaf.issuer}) is not signed by any CA in tls-ca; if tls-ca holds an intermediate, add its root too`;
  if (!hasPeerName(leaf, config.tlsPeerNames))
    return `the names of tls-cert (${leaf.subjectAltName ?? 'none'}) are not in tls-peer-names, so other nodes would refuse it`;
  const usages = leaf.toLegacyObject().ext_key_usage;
  const fix = 'tls-cert must have extendedKeyUsage=serverAuth,clientAuth';
  if (usages === undefined && isSharedWithClients(config))
    return `${fix} to distinguish it from client certificates signed by the same CA`;
  if (usages === undefined || nodeKeyUsages.every((usage) => usages.includes(usage)))
    return undefined;
  return `${fix} because nodes both accept and open peer connections`;
}

function checkHosts(pem: Buffer, hosts: readonly RequiredHost[]): string | undefined {
  const leaf = new X509Certificate(pem);
  const missing = hosts.find(([, host]) => !isWildcardAddress(host) && !isCertifiedFor(leaf, host));
  if (missing === undefined) return undefined;
  const [setting, host] = missing;
  const names = leaf.subjectAltName ?? 'none';
  return `tls-cert is not valid for ${host} (from ${setting}); its subject alternative names are: ${names}`;
}

/** The hosts at which other nodes connect to this one over TLS. */
function peerHosts(config: NodeConfig): readonly RequiredHost[] {
  // Without a CA, peer links are plaintext.
  if (config.tlsCa === undefined) return [];
  const voter = config.quorum.find(({ nodeId }) => nodeId === config.nodeId);
  // Only brokers advertise an address. A controller is reached at its quorum address.
  if (!config.roles.includes('broker')) return voter ? [['quorum', voter.host]] : [];
  const advertised = advertisedHost('peer-listen', config.peerListen, config.advertisedPeerListen);
  if (voter === undefined) return [advertised];
  // A single node on loopback has no peers. Its CA is only there to verify clients.
  const isStandalone =
    config.quorum.length === 1 && isLoopback(advertised[1]) && isLoopback(voter.host);
  return isStandalone ? [] : [advertised, ['quorum', voter.host]];
}

function advertisedHost(setting: string, bound: Address, advertised?: Address): RequiredHost {
  return advertised ? [`advertised-${setting}`, advertised.host] : [setting, bound.host];
}
