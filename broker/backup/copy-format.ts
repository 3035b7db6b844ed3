/**
 * The format of a backup's catalog, pages and indexes: `HWB` and the format's digit, a CRC-32C of all other bytes, and one
 * or more sections. A section is a 4-byte length and a message of the object's type, with the next part of each
 * list. So no decoding limit caps the size of an object, and no tick handles more than one section.
 */
import {
  decodeIfValid,
  encodeStored,
  type StoredCodec,
} from '../../proto/model/primitives/stored.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { bucketFormat } from '../tiering/bucket-format.ts';

/** Lets other work run between two sections. */
export type Pause = () => Promise<void>;

const magic = Buffer.from(`HWB${bucketFormat}`);
const headerBytes = magic.length + 4;
const maxSectionElements = 500;

export async function encodeCopy<Copy extends object>(
  codec: StoredCodec<Copy>,
  copy: Copy,
  pause: Pause,
): Promise<Buffer[]> {
  const lists = listsOf(copy);
  const longest = Math.max(1, ...lists.map(([, list]) => list.length));
  const sections: Buffer[] = [];
  for (let at = 0; at < longest; at += maxSectionElements) {
    if (at > 0) await pause();
    const parts = lists.map(
      ([name, list]) => [name, list.slice(at, at + maxSectionElements)] as const,
    );
    sections.push(encodeStored(codec, { ...copy, ...Object.fromEntries(parts) }));
  }
  return joinSections(sections);
}

/** Returns undefined if the bytes are corrupt, malformed or in another format. */
export async function decodeCopy<Copy extends object>(
  codec: StoredCodec<Copy>,
  bytes: Buffer,
  pause: Pause,
): Promise<Copy | undefined> {
  const [first, ...rest] = splitSections(bytes) ?? [];
  const copy = first && decodeIfValid(codec, first);
  if (copy === undefined) return undefined;
  const lists = new Map(listsOf(copy));
  for (const encoded of rest) {
    await pause();
    const section = decodeIfValid(codec, encoded);
    if (section === undefined) return undefined;
    for (const [name, part] of listsOf(section)) lists.get(name)?.push(...part);
  }
  return copy;
}

export function joinSections(sections: readonly Buffer[]): Buffer[] {
  const body = sections.flatMap((section) => [uint32(section.length), section]);
  return [magic, uint32(checksum(body)), ...body];
}

/** Returns undefined unless the format, the checksum and the lengths match. */
export function splitSections(bytes: Buffer): Buffer[] | undefined {
  if (bytes.length < headerBytes || !magic.equals(bytes.subarray(0, magic.length)))
    return undefined;
  if (bytes.readUInt32BE(magic.length) !== checksum([bytes.subarray(headerBytes)]))
    return undefined;
  const sections: Buffer[] = [];
  let at = headerBytes;
  while (at + 4 <= bytes.length) {
    const start = at + 4;
    at = start + bytes.readUInt32BE(at);
    sections.push(bytes.subarray(start, at));
  }
  return at === bytes.length ? sections : undefined;
}

function listsOf(copy: object): [name: string, list: unknown[]][] {
  return Object.entries(copy).filter(([, value]) => Array.isArray(value));
}

/** The checksum covers the magic, so that a corrupt digit differs from another format. */
function checksum(body: readonly Buffer[]): number {
  return body.reduce((sum, part) => crc32c(part, sum), crc32c(magic));
}

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}
