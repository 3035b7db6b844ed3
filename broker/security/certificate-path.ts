/**
 * Which certificates of a node's files count: those on a path from its own to an authority. The rest
 * of a file may be in any order, expired or of nobody's concern, as it may for TLS.
 */
import { X509Certificate } from 'node:crypto';

export interface CertificatePath {
  /** The node's own first, then each one's signer. */
  readonly certificates: readonly X509Certificate[];
  /** It ends at a root in `tls-ca`. */
  readonly isTrusted: boolean;
}

type Path = readonly X509Certificate[];

/** Of those that are valid now the one that lasts longest; if none is, the one that ends last. */
export function pathInUse(
  chain: Buffer,
  authority: Buffer | undefined,
  nowMs: number,
): CertificatePath {
  const own = new X509Certificate(chain);
  const shown = certificatesIn(chain).filter(({ ca }) => ca);
  const trusted = pathsOn([own], shown, authority === undefined ? [] : certificatesIn(authority));
  // Whom clients trust is not known then: they may have a root for any signer but the first.
  const guessed = signersOf([own], shown).filter((signer) => !isSignedBy(signer, signer));
  const paths = trusted.length > 0 ? trusted : guessed.map((signer) => [own, signer]);
  const ranked = paths.toSorted((one, other) => endMsOf(other) - endMsOf(one));
  const valid = ranked.find((path) => path.every((one) => isValidAt(one, nowMs)));
  return { certificates: valid ?? ranked[0] ?? [own], isTrusted: trusted.length > 0 };
}

/** When the first of them expires. */
export function endMsOf(certificates: Path): number {
  return Math.min(...certificates.map(({ validTo }) => Date.parse(validTo)));
}

export function isValidAt({ validFrom, validTo }: X509Certificate, nowMs: number): boolean {
  return Date.parse(validFrom) <= nowMs && nowMs <= Date.parse(validTo);
}

/** Every way in which a path goes on to an authority. */
function pathsOn(path: Path, shown: Path, authorities: Path): Path[] {
  return [
    ...signersOf(path, authorities).flatMap((signer) => toRoots([...path, signer], authorities)),
    ...signersOf(path, shown).flatMap((signer) => pathsOn([...path, signer], shown, authorities)),
  ];
}

/** An authority that another one has signed is good only with that one, and no longer. */
function toRoots(path: Path, authorities: Path): Path[] {
  const isRoot = path.slice(-1).every((last) => isSignedBy(last, last));
  if (isRoot) return [path];
  return signersOf(path, authorities).flatMap((signer) => toRoots([...path, signer], authorities));
}

/** Of the last of a path. None comes twice: authorities may have signed each other. */
function signersOf(path: Path, among: Path): Path {
  const last = path.at(-1);
  return among.filter((one) => last !== undefined && !path.includes(one) && isSignedBy(last, one));
}

/** One that is its own authority need not say that it may sign, which `checkIssued` asks for. */
function isSignedBy(one: X509Certificate, signer: X509Certificate): boolean {
  return (one.checkIssued(signer) || one.raw.equals(signer.raw)) && one.verify(signer.publicKey);
}

function certificatesIn(file: Buffer): X509Certificate[] {
  const blocks = file.toString().match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]+-----END[^\n]+/g);
  return (blocks ?? []).map((block) => new X509Certificate(block));
}
