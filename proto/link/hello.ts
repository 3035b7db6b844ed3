/**
 * The handshake of a peer link. Each side sends an 8-byte preface, whose layout never changes, and
 * then its hello. Numbers are big-endian.
 *
 * | offset | bytes | field                                                        |
 * |-------:|------:|--------------------------------------------------------------|
 * |      0 |     4 | magic, `HWPL` in ASCII                                       |
 * |      4 |     2 | wire version, 2                                              |
 * |      6 |     2 | bytes of the hello that follow, 76 to 1024                   |
 * |      8 |    16 | cluster id (UUID); all zero: the node has no cluster yet     |
 * |     24 |    16 | storage id (UUID)                                            |
 * |     40 |    16 | incarnation id (UUID)                                        |
 * |     56 |     8 | node id of the sender                                        |
 * |     64 |     8 | node id of the intended recipient                            |
 * |     72 |     4 | lowest supported feature level                               |
 * |     76 |     4 | highest supported feature level                              |
 * |     80 |     4 | initial credit of each stream towards the sender, in bytes   |
 * |     84 |     8 | optional: metadata revision that the sender has stored       |
 *
 * Later versions may append fields, which older readers skip. The dialling side sends first. The
 * other side replies even if it rejects the peer, so that both can log the mismatch.
 */
import { clusterId, incarnationId, type NodeId, nodeId, storageId } from '../model/ids.ts';
import type { PeerIdentity } from '../runtime/link.ts';

export const wireVersion = 2;
const magic = Buffer.from('HWPL', 'latin1');
const prefaceBytes = 8;
const helloBytes = 76;
const maxHelloBytes = 1024;

/** The cluster id of a node that has not joined or formed a cluster. */
export const noCluster = clusterId('00000000-0000-0000-0000-000000000000');

export interface Hello {
  readonly identity: PeerIdentity;
  readonly recipient: NodeId;
  readonly streamCreditBytes: number;
}

/** The first `used` bytes belong to the hello. Any bytes after them are frames. */
export type HelloResult =
  | { readonly kind: 'incomplete' }
  | { readonly kind: 'not-a-link' }
  | { readonly kind: 'other-version'; readonly version: number }
  | { readonly kind: 'malformed' }
  | { readonly kind: 'hello'; readonly hello: Hello; readonly used: number };

/** Why a well-formed hello was rejected. The values appear in the log. */
export type HelloMismatch = 'cluster ID mismatch' | 'node ID mismatch' | 'no common feature level';

/** Preface and hello as one buffer. */
export function encodeHello(hello: Hello): Buffer {
  const { identity } = hello;
  const { metadataRevision = 0 } = identity;
  const length = helloBytes + (metadataRevision > 0 ? 8 : 0);
  const bytes = Buffer.alloc(prefaceBytes + length);
  magic.copy(bytes, 0);
  bytes.writeUInt16BE(wireVersion, 4);
  bytes.writeUInt16BE(length, 6);
  writeUuid(bytes, identity.clusterId, 8);
  writeUuid(bytes, identity.storageId, 24);
  writeUuid(bytes, identity.incarnationId, 40);
  bytes.writeBigUInt64BE(BigInt(identity.nodeId), 56);
  bytes.writeBigUInt64BE(BigInt(hello.recipient), 64);
  bytes.writeUInt32BE(identity.minFeatureLevel, 72);
  bytes.writeUInt32BE(identity.maxFeatureLevel, 76);
  bytes.writeUInt32BE(hello.streamCreditBytes, 80);
  if (metadataRevision > 0) bytes.writeBigUInt64BE(BigInt(metadataRevision), 84);
  return bytes;
}

/** Parses the bytes received so far. Detects a wrong magic from its first differing byte. */
export function readHello(bytes: Buffer): HelloResult {
  const seen = Math.min(bytes.length, magic.length);
  if (!bytes.subarray(0, seen).equals(magic.subarray(0, seen))) return { kind: 'not-a-link' };
  if (bytes.length < prefaceBytes) return { kind: 'incomplete' };
  const version = bytes.readUInt16BE(4);
  if (version !== wireVersion) return { kind: 'other-version', version };
  const length = bytes.readUInt16BE(6);
  if (length < helloBytes || length > maxHelloBytes) return { kind: 'malformed' };
  if (bytes.length < prefaceBytes + length) return { kind: 'incomplete' };
  return decodeBody(bytes, prefaceBytes + length);
}

function decodeBody(bytes: Buffer, used: number): HelloResult {
  const sender = bytes.readBigUInt64BE(56);
  const recipient = bytes.readBigUInt64BE(64);
  const minFeatureLevel = bytes.readUInt32BE(72);
  const maxFeatureLevel = bytes.readUInt32BE(76);
  const streamCreditBytes = bytes.readUInt32BE(80);
  const stored = used >= 92 ? bytes.readBigUInt64BE(84) : 0n;
  if (!isPositiveInteger(sender) || !isPositiveInteger(recipient)) return { kind: 'malformed' };
  if (minFeatureLevel > maxFeatureLevel || streamCreditBytes === 0) return { kind: 'malformed' };
  const identity: PeerIdentity = {
    clusterId: clusterId(readUuid(bytes, 8)),
    nodeId: nodeId(Number(sender)),
    storageId: storageId(readUuid(bytes, 24)),
    incarnationId: incarnationId(readUuid(bytes, 40)),
    minFeatureLevel,
    maxFeatureLevel,
    ...(isPositiveInteger(stored) && { metadataRevision: Number(stored) }),
  };
  const hello = { identity, recipient: nodeId(Number(recipient)), streamCreditBytes };
  return { kind: 'hello', hello, used };
}

/**
 * Returns the reason to reject a hello, if any. `expected` is the node that was dialled. A node
 * without a cluster is accepted so that it can join, but may open only control streams.
 */
export function findMismatch(
  local: PeerIdentity,
  hello: Hello,
  expected: NodeId | undefined,
): HelloMismatch | undefined {
  const { identity } = hello;
  const clusters = [local.clusterId, identity.clusterId];
  if (local.clusterId !== identity.clusterId && !clusters.includes(noCluster)) {
    return 'cluster ID mismatch';
  }
  if (hello.recipient !== local.nodeId) return 'node ID mismatch';
  if (expected !== undefined && identity.nodeId !== expected) return 'node ID mismatch';
  if (
    identity.minFeatureLevel > local.maxFeatureLevel ||
    identity.maxFeatureLevel < local.minFeatureLevel
  ) {
    return 'no common feature level';
  }
  return undefined;
}

function isPositiveInteger(value: bigint): boolean {
  return value >= 1n && value <= BigInt(Number.MAX_SAFE_INTEGER);
}

function writeUuid(target: Buffer, uuid: string, position: number): void {
  target.write(uuid.replaceAll('-', ''), position, 16, 'hex');
}

function readUuid(bytes: Buffer, position: number): string {
  const hex = bytes.toString('hex', position, position + 16);
  const parts = [hex.slice(0, 8), hex.slice(8, 12), hex.slice(12, 16), hex.slice(16, 20)];
  return [...parts, hex.slice(20)].join('-');
}
