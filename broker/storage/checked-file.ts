/**
 * Small JSON files with a trailing checksum. They are replaced atomically, by syncing a temporary
 * file and renaming it, so a crash leaves either the old or the new version (rule atomic-small-files).
 */
import { invariant } from '../../proto/model/invariant.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { damagedFile } from './damaged-file.ts';
import { type FileSystem, writeAll } from './disk/file-system.ts';

/** A larger file cannot be one of ours, and is rejected unread. */
const maxFileBytes = 64 * 1024;

export type CheckedContent = Readonly<Record<string, unknown>>;

/** Creates or replaces the file durably. */
export async function writeCheckedFile(
  fs: FileSystem,
  location: { readonly directory: string; readonly name: string },
  content: CheckedContent,
): Promise<void> {
  const path = `${location.directory}/${location.name}`;
  const tempPath = `${path}.tmp`;
  const bytes = Buffer.from(formatCheckedFile(content));
  invariant(bytes.length <= maxFileBytes, `${path} must be small enough to be read back`);
  const file = await fs.open(tempPath, 'create');
  try {
    await file.truncate(0);
    await writeAll(file, [bytes], 0);
    await file.sync();
  } finally {
    await file.close();
  }
  await fs.rename(tempPath, path);
  await fs.syncDirectory(location.directory);
}

/** Returns undefined if the file does not exist, and throws CORRUPT_LOG, with `fix`, if it is corrupt. */
export async function readCheckedFile(
  fs: FileSystem,
  path: string,
  fix?: string,
): Promise<CheckedContent | undefined> {
  const checksumError = () => damagedFile(path, 'is damaged: its checksum does not match', fix);
  const stat = await fs.stat(path);
  if (stat === undefined) return undefined;
  if (stat.bytes > maxFileBytes) throw checksumError();
  const file = await fs.open(path, 'read');
  try {
    const bytes = Buffer.alloc(stat.bytes);
    const count = await file.read(bytes, 0);
    const content = parseCheckedFile(bytes.toString('utf8', 0, count));
    if (content === undefined) throw checksumError();
    return content;
  } finally {
    await file.close();
  }
}

export function formatCheckedFile(content: CheckedContent): string {
  const body = JSON.stringify(content, undefined, 2);
  return `${body}\n${checksumLine(body)}\n`;
}

/** Returns undefined unless the text is a JSON object followed by its checksum. */
export function parseCheckedFile(text: string): CheckedContent | undefined {
  const bodyEnd = text.lastIndexOf('\n', text.length - 2);
  const body = text.slice(0, bodyEnd);
  if (bodyEnd <= 0 || text.slice(bodyEnd + 1) !== `${checksumLine(body)}\n`) return undefined;
  return parseObject(body);
}

export function parseObject(body: string): CheckedContent | undefined {
  try {
    const content: unknown = JSON.parse(body);
    const isObject = typeof content === 'object' && content !== null && !Array.isArray(content);
    return isObject ? (content as CheckedContent) : undefined;
  } catch {
    return undefined;
  }
}

function checksumLine(body: string): string {
  return `crc32c ${crc32c(Buffer.from(body)).toString(16).padStart(8, '0')}`;
}
