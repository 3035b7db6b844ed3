/** Writes gzip-compressed archives in the POSIX ustar format. */
import { gzipSync } from 'node:zlib';
import { invariant } from '../../proto/model/invariant.ts';

const blockBytes = 512;
const maxPathBytes = 100;
/** Where each field starts in a file's header. */
const fields = {
  mode: 100,
  uid: 108,
  gid: 116,
  size: 124,
  modified: 136,
  checksum: 148,
  type: 156,
  magic: 257,
};

export function createTarGz(
  files: Iterable<readonly [path: string, text: string]>,
  modifiedMs: number,
): Buffer {
  const parts = [...files].flatMap(([path, text]) => {
    const content = Buffer.from(text);
    const padding = Buffer.alloc((blockBytes - (content.length % blockBytes)) % blockBytes);
    return [fileHeader(path, content.length, modifiedMs), content, padding];
  });
  return gzipSync(Buffer.concat([...parts, Buffer.alloc(2 * blockBytes)]));
}

function fileHeader(path: string, size: number, modifiedMs: number): Buffer {
  invariant(Buffer.byteLength(path) <= maxPathBytes, `the path ${path} is too long for an archive`);
  const header = Buffer.alloc(blockBytes);
  const octal = (value: number, digits: number) => `${value.toString(8).padStart(digits, '0')}\0`;
  header.write(path);
  header.write(octal(0o644, 7), fields.mode);
  header.write(octal(0, 7), fields.uid);
  header.write(octal(0, 7), fields.gid);
  header.write(octal(size, 11), fields.size);
  header.write(octal(Math.floor(modifiedMs / 1_000), 11), fields.modified);
  header.write('0', fields.type);
  header.write('ustar\u000000', fields.magic);
  // The checksum covers its own field, filled with spaces.
  header.fill(' ', fields.checksum, fields.type);
  const checksum = header.reduce((sum, byte) => sum + byte, 0);
  header.write(octal(checksum, 6), fields.checksum);
  return header;
}
