/**
 * The PEM files that a node's settings name: read at the start, and again whenever they may have been
 * renewed. Connections made after a renewal use what was read last; those that are open stay.
 *
 * Invariant: what is in use always fits together. Files are replaced one after the other, so a pair
 * that does not fit is left alone, and the next look finds the whole of it.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { checkChain } from '../../proto/link/node/certificate-checks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { validateCaCertificate } from '../../proto/runtime/node/authority-check.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { hostAndPort } from '../main/addresses.ts';
import { certificateFault, clientNameFault, settingText } from './certificate-check.ts';
import { type CertificatePath, endMsOf, pathInUse } from './certificate-path.ts';
import { type Renewable, renewable } from './reloadable.ts';

export interface Certificates {
  readonly certificate: Buffer;
  readonly key: Buffer;
  /** Who may connect; undefined where nodes do not prove themselves to each other. */
  readonly authority: Buffer | undefined;
  /** When the first certificate expires on the path from the node's own to its authority. */
  readonly expiresMs: number;
}

export type NodeCertificates = Renewable<Certificates>;

/** Undefined for a node without TLS. Throws INVALID_CONFIG for settings that would protect half of it. */
export function openCertificates(
  settings: NodeSettings,
  logger: Logger,
): NodeCertificates | undefined {
  const fault = faultOf(settings);
  if (fault !== undefined) throw new HighwaterError('INVALID_CONFIG', fault);
  if (settingText(settings, 'tls-cert') === '') return undefined;
  const files = renewable({
    read: () => read(settings),
    isSame,
    onRenewed(found) {
      warnOfName(found, settings, logger);
      const { subject, validTo } = new X509Certificate(found.certificate);
      logger.info('certificates-renewed', 'Connections from here on use renewed certificates.', {
        subject,
        validTo,
      });
    },
    onRefused(message) {
      const said = 'The certificates that are in use stay: those in the files cannot be used.';
      logger.warn('certificates-refused', said, { message });
    },
  });
  warnOfName(files.current, settings, logger);
  return files;
}

/** On loopback nothing crosses a network, and tools on the machine need not know the authority. */
export function speaksHttps(settings: NodeSettings): boolean {
  const hasTls = settingText(settings, 'tls-cert') !== '';
  return hasTls && !hostAndPort(settingText(settings, 'http-listen')).isLoopback;
}

function warnOfName({ certificate }: Certificates, settings: NodeSettings, logger: Logger): void {
  const fault = clientNameFault(certificate, settings);
  const said =
    'Clients will refuse this node, unless something before it shows them another certificate.';
  if (fault !== undefined) logger.warn('certificate-name', said, { fault });
}

/** Half of TLS is none: each of these would leave something plain that looks protected. */
function faultOf(settings: NodeSettings): string | undefined {
  const [certificate, key, authority] = ['tls-cert', 'tls-key', 'tls-ca'].map((name) =>
    settingText(settings, name),
  );
  if ((certificate === '') !== (key === ''))
    return 'tls-cert and tls-key go together: one of them is not given';
  if (certificate === '' && authority !== '')
    return 'tls-ca without tls-cert and tls-key protects nothing: give all three';
  const isAlone = hostAndPort(settingText(settings, 'peer-listen')).isLoopback;
  if (certificate === '' || authority !== '' || isAlone) return undefined;
  return settingText(settings, 'insecure-listen') === 'true'
    ? undefined
    : 'peer-listen beyond loopback without tls-ca: nodes could not prove themselves to each other and would speak in the clear; give tls-ca (and tls-client-auth none, if clients are to need no certificate), or say insecure-listen';
}

function read(settings: NodeSettings): Certificates {
  const file = (name: string): Buffer => readFileSync(settingText(settings, name));
  const nowMs = nodeClock.wall();
  let found: Omit<Certificates, 'expiresMs'>;
  let path: CertificatePath;
  let fits: boolean;
  try {
    found = {
      certificate: file('tls-cert'),
      key: file('tls-key'),
      authority: settingText(settings, 'tls-ca') === '' ? undefined : file('tls-ca'),
    };
    if (found.authority !== undefined) validateCaCertificate(found.authority);
    // Given a bad one, grpc-js would drop each new connection without a word.
    checkChain(found.certificate);
    fits = new X509Certificate(found.certificate).checkPrivateKey(createPrivateKey(found.key));
    path = pathInUse(found.certificate, found.authority, nowMs);
  } catch (cause) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `cannot read the certificates that tls-cert, tls-key and tls-ca name: ${String(cause)}`,
      { cause },
    );
  }
  const fault = fits
    ? certificateFault(found.certificate, path, settings, nowMs)
    : 'tls-key is not the key of the chain in tls-cert';
  if (fault !== undefined) throw new HighwaterError('INVALID_CONFIG', fault);
  return { ...found, expiresMs: endMsOf(path.certificates) };
}

function isSame(one: Certificates, other: Certificates): boolean {
  return (
    one.certificate.equals(other.certificate) &&
    one.key.equals(other.key) &&
    (one.authority === other.authority ||
      (other.authority !== undefined && one.authority?.equals(other.authority) === true))
  );
}
