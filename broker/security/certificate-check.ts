/**
 * What others would refuse this node for, found before they do: a node whose followers cannot reach it
 * still reaches the controllers, is given partitions to lead, and holds them up.
 */
import { X509Certificate } from 'node:crypto';
import { isCertifiedFor } from '../../proto/link/node/certificate-checks.ts';
import { isLoopback, isWildcardAddress } from '../../proto/model/host-port.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import { hostAndPort, parseQuorum } from '../main/addresses.ts';
import { type CertificatePath, isValidAt } from './certificate-path.ts';

/** A setting that says where this node is found, and the host in it. */
type Place = readonly [setting: string, host: string];

/** Why no other node would accept this one; undefined: they would. */
export function certificateFault(
  certificate: Buffer,
  path: CertificatePath,
  settings: NodeSettings,
  nowMs: number,
): string | undefined {
  return (
    dateFault(path, nowMs) ??
    nameFault(certificate, peerPlaces(settings)) ??
    linkFault(certificate, path, settings)
  );
}

function dateFault({ certificates }: CertificatePath, nowMs: number): string | undefined {
  const wrong = certificates.find((one) => !isValidAt(one, nowMs));
  if (wrong === undefined) return undefined;
  const { subject, validFrom, validTo } = wrong;
  const what =
    wrong === certificates[0]
      ? 'tls-cert'
      : `tls-cert depends on ${subject.replaceAll('\n', ',')}, which`;
  const when =
    nowMs > Date.parse(validTo) ? `expired on ${validTo}` : `is valid from ${validFrom} on`;
  return `${what} ${when}; it is ${new Date(nowMs).toISOString()} here`;
}

/** Why no link with this node would come about, whatever its name; undefined: one would. */
function linkFault(
  certificate: Buffer,
  { isTrusted }: CertificatePath,
  settings: NodeSettings,
): string | undefined {
  if (peerPlaces(settings).length === 0) return undefined;
  const own = new X509Certificate(certificate);
  if (!isTrusted)
    return `no authority in tls-ca has signed the chain in tls-cert, whose issuer is ${own.issuer}; an intermediate in tls-ca counts only with its root there`;
  const uses = own.toLegacyObject().ext_key_usage;
  if (uses === undefined && isSharedWithClients(settings))
    return 'clients have certificates of tls-ca too, and only its uses tell that of a node from theirs: tls-cert has to say extendedKeyUsage=serverAuth,clientAuth';
  const isForBoth = uses === undefined || nodeUses.every((use) => uses.includes(use));
  return isForBoth
    ? undefined
    : 'a node accepts and dials: tls-cert has to say extendedKeyUsage=serverAuth,clientAuth';
}

/** Clients that may not do everything show certificates of the authority that signs the nodes. */
export function isSharedWithClients(settings: NodeSettings): boolean {
  return settingText(settings, 'tokens-file') !== '' && asksClients(settings);
}

/** `serverAuth` and `clientAuth`. */
const nodeUses = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];

/** Why clients may refuse this node. No more than a warning: what they dial may have a certificate of its own. */
export function clientNameFault(certificate: Buffer, settings: NodeSettings): string | undefined {
  const isBroker = settingText(settings, 'roles').includes('broker');
  return isBroker ? nameFault(certificate, [placeOf(settings, 'listen')]) : undefined;
}

function nameFault(certificate: Buffer, places: readonly Place[]): string | undefined {
  const chain = new X509Certificate(certificate);
  const wrong = places.find(([, host]) => !isWildcardAddress(host) && !isCertifiedFor(chain, host));
  if (wrong === undefined) return undefined;
  const [setting, host] = wrong;
  const names = chain.subjectAltName ?? 'no name';
  return `tls-cert is not for ${host}, where ${setting} says that this node is found: it names ${names}`;
}

/** Where other nodes look for this one; without an authority their links have no TLS. */
function peerPlaces(settings: NodeSettings): readonly Place[] {
  if (settingText(settings, 'tls-ca') === '') return [];
  const voters = parseQuorum(settingText(settings, 'quorum'));
  const own = voters.find((one) => one.nodeId === Number(settingText(settings, 'node-id')));
  const told = placeOf(settings, 'peer-listen');
  // Only a broker tells the others where it is: a controller is found where the quorum names it.
  if (!settingText(settings, 'roles').includes('broker')) return own ? [['quorum', own.host]] : [];
  if (own === undefined) return [told];
  // One that keeps to itself has an authority for its clients, and nobody looks for it.
  const isAlone = voters.length === 1 && isLoopback(told[1]) && isLoopback(own.host);
  return isAlone ? [] : [told, ['quorum', own.host]];
}

/** The advertised address if one is given. */
function placeOf(settings: NodeSettings, name: 'listen' | 'peer-listen'): Place {
  const setting = settingText(settings, `advertised-${name}`) === '' ? name : `advertised-${name}`;
  return [setting, hostAndPort(settingText(settings, setting)).host];
}

/** Whether a client has to show a certificate that the authority of `tls-ca` has signed. */
export function asksClients(settings: NodeSettings): boolean {
  return settingText(settings, 'tls-ca') !== '' && settings.get('tls-client-auth') !== 'none';
}

/** Nothing if it is not given. */
export function settingText(settings: NodeSettings, name: string): string {
  return settings.get(name) ?? '';
}
