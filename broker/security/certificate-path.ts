/**
 * Finds the certification path from a node's certificate to a root CA. As in TLS itself, only the
 * certificates on that path matter: the PEM files may be in any order and may also contain expired
 * or unrelated certificates.
 */
import { X509Certificate } from 'node:crypto';

export interface CertificatePath {
  /** The leaf first, each certificate followed by its issuer. */
  readonly certificates: readonly X509Certificate[];
  /** Whether the path ends at a root in `tls-ca`. */
  readonly isTrusted: boolean;
}

type Path = readonly X509Certificate[];

/** Picks the currently valid path that expires last or, if none is valid, the last to expire. */
export function findCertificatePath(
  chain: Buffer,
  ca: Buffer | undefined,
  nowMs: number,
): CertificatePath {
  const leaf = new X509Certificate(chain);
  const intermediates = parsePem(chain).filter((certificate) => certificate.ca);
  const trusted = trustedPaths([leaf], intermediates, ca === undefined ? [] : parsePem(ca));
  // Without a trusted path, we do not know which roots clients have. They may trust any issuer
  // above the leaf's own, so only the leaf and its direct issuer count.
  const directIssuers = findIssuers([leaf], intermediates).filter(
    (issuer) => !isSignedBy(issuer, issuer),
  );
  const paths = trusted.length > 0 ? trusted : directIssuers.map((issuer) => [leaf, issuer]);
  const ranked = paths.toSorted((a, b) => earliestExpiryMs(b) - earliestExpiryMs(a));
  const valid = ranked.find((path) => path.every((certificate) => isValidAt(certificate, nowMs)));
  return { certificates: valid ?? ranked[0] ?? [leaf], isTrusted: trusted.length > 0 };
}

/** Finds a CA in `bundle` that `authorities` also vouch for, because they list its key or signed it. */
export function findSharedAuthority(
  bundle: Buffer,
  authorities: Buffer,
): X509Certificate | undefined {
  const trusted = parsePem(authorities);
  const keyOf = ({ publicKey }: X509Certificate) =>
    publicKey.export({ type: 'spki', format: 'pem' });
  return parsePem(bundle).find((own) =>
    trusted.some((other) => keyOf(own) === keyOf(other) || isSignedBy(own, other)),
  );
}

export function earliestExpiryMs(certificates: Path): number {
  return Math.min(...certificates.map(({ validTo }) => Date.parse(validTo)));
}

export function isValidAt({ validFrom, validTo }: X509Certificate, nowMs: number): boolean {
  return Date.parse(validFrom) <= nowMs && nowMs <= Date.parse(validTo);
}

/** Returns every extension of `path` that ends at a trusted root. */
function trustedPaths(path: Path, intermediates: Path, authorities: Path): Path[] {
  return [
    ...findIssuers(path, authorities).flatMap((issuer) =>
      extendToRoots([...path, issuer], authorities),
    ),
    ...findIssuers(path, intermediates).flatMap((issuer) =>
      trustedPaths([...path, issuer], intermediates, authorities),
    ),
  ];
}

/** An intermediate in `tls-ca` is trusted only if its root is there too, and expires with it. */
function extendToRoots(path: Path, authorities: Path): Path[] {
  const isRoot = path.slice(-1).every((last) => isSignedBy(last, last));
  if (isRoot) return [path];
  return findIssuers(path, authorities).flatMap((issuer) =>
    extendToRoots([...path, issuer], authorities),
  );
}

/** Issuers of the last certificate. Skips those already on the path, since CAs may cross-sign. */
function findIssuers(path: Path, candidates: Path): Path {
  const last = path.at(-1);
  return candidates.filter(
    (certificate) =>
      last !== undefined && !path.includes(certificate) && isSignedBy(last, certificate),
  );
}

/** A self-signed certificate may lack the signing key usage that `checkIssued` requires. */
function isSignedBy(certificate: X509Certificate, issuer: X509Certificate): boolean {
  return (
    (certificate.checkIssued(issuer) || certificate.raw.equals(issuer.raw)) &&
    certificate.verify(issuer.publicKey)
  );
}

function parsePem(file: Buffer): X509Certificate[] {
  const blocks = file.toString().match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]+-----END[^\n]+/g);
  return (blocks ?? []).map((block) => new X509Certificate(block));
}
