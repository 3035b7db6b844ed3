/**
 * Reads the flushed segments of a log again, slowly, in search of bytes that went bad on the disk: form,
 * checksums, order of offsets and epochs, and that the epochs are those of the record (rule B5.4).
 *
 * A segment may be exchanged, cut or deleted while it is read, so bad bytes count only once they were
 * found again while nothing else touches the log.
 */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { type FileSystem, FileSystemError } from '../../../proto/runtime/file-system.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { checkEpoch } from '../batch-check.ts';
import { copySegmentFrom } from '../log-files.ts';
import { createDirectoryDurably } from '../log-folders.ts';
import { logName } from '../log-key.ts';
import type { LogLifecycle } from '../log-lifecycle.ts';
import { hasBytes } from '../recovery-start.ts';
import { listSegmentFiles, type SegmentFile } from '../segment-files.ts';
import { scanThrottled } from '../segment-walk.ts';
import { endsShort } from '../short-end.ts';

/** Bad bytes in a segment. */
export interface FoundDamage {
  /** Offset of the first batch that is not good. */
  readonly at: Offset;
  readonly path: string;
  readonly position: number;
  readonly reason: string;
  /** A copy of the segment from there on; none where the bytes are missing. */
  readonly keptPath: string | undefined;
}

/** What was read of one log. */
export interface ScrubReport {
  readonly bytes: number;
  readonly damage: FoundDamage | undefined;
}

type BadBytes = Omit<FoundDamage, 'keptPath'>;

/** One that does not change, or the part of it that does not. */
interface SealedFile extends SegmentFile {
  readonly endOffset: Offset;
}

/** False for an empty log, as most of a node may be: no file of theirs is looked for. */
export function mayScrub({ state }: Pick<LogLifecycle, 'state'>): boolean {
  return state.logEndOffset !== state.logStartOffset;
}

/**
 * Reads what is sealed, flushed or not, and what is flushed of the segment that is written to; or only the file
 * at a path. Ends at the first damage, or when the throttle is stopped.
 */
export async function scrubLog(
  life: LogLifecycle,
  throttle: TokenBucket,
  path?: string,
): Promise<ScrubReport> {
  let bytes = 0;
  if (!mayScrub(life)) return { bytes, damage: undefined };
  // The one that is written to is searched as far as it is recorded as flushed: readers may be further.
  if (path !== undefined) await life.checkpoint({ unflushedBytesMax: 0 });
  const files = await filesOf(life);
  if (missingStart(life, files) !== undefined) {
    const damage = await life.operation(async () => missingStart(life, await filesOf(life)));
    if (damage !== undefined) return { bytes, damage };
  }
  const named = path === undefined ? undefined : showing(life, files, path);
  for (const file of settledFiles(life, files)) {
    if (named !== undefined && file.path !== named) continue;
    if (throttle.isClosed || life.isClosed) break;
    const bad = await checkFile(life, file, throttle).catch(gone);
    bytes += file.bytes;
    if (bad === undefined) continue;
    const damage = await life.operation(() => confirm(life, file));
    if (damage !== undefined) return { bytes, damage };
  }
  return { bytes, damage: undefined };
}

/** A segment that is missing shows at the end of the one before; who misses the last one may name the folder. */
function showing(life: LogLifecycle, files: readonly SegmentFile[], path: string): string {
  return files.findLast((file) => path === life.folder || file.path <= path)?.path ?? path;
}

/** The oldest file is not there: what is missing between two others shows at the end of the first. */
function missingStart(life: LogLifecycle, files: readonly SegmentFile[]): FoundDamage | undefined {
  if (life.isClosed || life.isAbandoned) return undefined;
  // Looked at after the files: the start of a log is raised before a file goes.
  const { logStartOffset: at } = life.state;
  const [first] = files;
  if (first === undefined ? !hasBytes(life.state) : first.baseOffset <= at) return undefined;
  const reason = first === undefined ? 'it has no segment' : 'what lies before it is missing';
  return { at, path: first?.path ?? life.folder, position: 0, reason, keptPath: undefined };
}

function filesOf(life: LogLifecycle): Promise<SegmentFile[]> {
  return listSegmentFiles(life.context.fs, life.folder);
}

/** All but the last: a file is there once its first bytes are written, and the one before it is full by then. */
function sealedFiles(files: readonly SegmentFile[]): SealedFile[] {
  return files.flatMap((file, at) => {
    const next = files[at + 1];
    return next === undefined ? [] : [{ ...file, endOffset: next.baseOffset }];
  });
}

/** And the last as far as it is flushed in place: behind that it is written to. */
function settledFiles(life: LogLifecycle, files: readonly SegmentFile[]): SealedFile[] {
  const { recoveryPoint } = life.state;
  const { offset: endOffset, position: bytes, segmentBase } = recoveryPoint;
  const last = files.at(-1);
  const sealed = sealedFiles(files);
  if (last === undefined) return sealed;
  if (endsShort(files, recoveryPoint)) return [...sealed, { ...last, endOffset }];
  return last.baseOffset === segmentBase ? [...sealed, { ...last, bytes, endOffset }] : sealed;
}

async function checkFile(
  life: LogLifecycle,
  file: SealedFile,
  throttle: TokenBucket,
): Promise<BadBytes | undefined> {
  const { handles } = life.context;
  const { path, endOffset } = file;
  let wrong: BadBytes | undefined;
  const options = { handles, clock: life.context.clock, throttle, loadCodecs: false };
  const end = await scanThrottled(file, options, ({ header, position }) => {
    const isKept = header.lastOffset >= life.state.logStartOffset;
    const reason = isKept ? checkEpoch(header, life.state.epochs) : undefined;
    if (reason === undefined) return 'continue';
    wrong = { at: header.baseOffset, position, path, reason };
    return 'stop';
  });
  if (wrong !== undefined) return wrong;
  if (end.kind === 'stopped') return undefined;
  if (end.kind === 'whole' && end.nextOffset === endOffset) return undefined;
  const at = offset(end.nextOffset ?? file.baseOffset);
  return { at, path, position: end.position, reason: end.reason ?? 'it ends early' };
}

/**
 * The same once more while nothing cuts or exchanges; the bytes are copied aside if they are still bad.
 * Appends and reads go on. Cuts and checkpoints wait for it, so it reads as fast as the disk gives.
 */
async function confirm(life: LogLifecycle, found: SealedFile): Promise<FoundDamage | undefined> {
  if (life.isClosed || life.isAbandoned) return undefined;
  const file = settledFiles(life, await filesOf(life)).find(
    (one) => one.baseOffset === found.baseOffset,
  );
  // It was exchanged or cut. What is written to may have grown.
  if (file === undefined || file.bytes < found.bytes) return undefined;
  // A handle that was open over a hole in the disk may remember it.
  await life.context.handles.invalidate(file.path);
  const unpaced = new TokenBucket(life.context.clock, Number.POSITIVE_INFINITY);
  const bad = await checkFile(life, file, unpaced).catch(gone);
  if (bad === undefined) return undefined;
  const isMissing = bad.position === file.bytes;
  return { ...bad, keptPath: isMissing ? undefined : await keepBad(life, file, bad.position) };
}

/** Copies a segment from a position on; undefined where that would take room from what others write. */
async function keepBad(
  { key, context, state, cuts }: LogLifecycle,
  source: SegmentFile,
  from: number,
): Promise<string | undefined> {
  const { fs, handles, keptPath, space } = context;
  // Where nobody can refill the log every search finds the same bytes: one copy of them is enough.
  const writtenMs = Math.floor((await fs.stat(source.path))?.modifiedMs ?? 0);
  const path = `${keptPath}/${logName(key)}-${writtenMs}-${source.baseOffset}-${from}.bytes`;
  const bytes = source.bytes - from;
  if ((await fs.stat(path))?.bytes === bytes) {
    // The process that made it may have died before it flushed that.
    await flushCopy(fs, path);
    await fs.syncDirectory(keptPath);
    return path;
  }
  // A segment that is written to has another time and length at each search.
  const { keptBad } = state;
  const isKept =
    keptBad?.cuts === cuts && keptBad.path.endsWith(`-${source.baseOffset}-${from}.bytes`);
  if (isKept && (await fs.stat(keptBad.path)) !== undefined) return keptBad.path;
  // Told all the same: nobody cuts the bytes before others have the records, and that makes room.
  if (!space.hasSpace(bytes)) return undefined;
  try {
    await space.withReservation(bytes, async (wrote) => {
      await createDirectoryDurably(fs, keptPath);
      await copySegmentFrom(fs, handles, { source, from, path });
      wrote(bytes);
    });
  } catch (error) {
    if (!(error instanceof FileSystemError && error.isFull)) throw error;
    await fs.remove(path).catch(() => undefined);
    return undefined;
  }
  await fs.syncDirectory(keptPath);
  state.keptBad = { path, cuts };
  return path;
}

async function flushCopy(fs: FileSystem, path: string): Promise<void> {
  const copy = await fs.open(path, 'write');
  try {
    await copy.sync();
  } finally {
    await copy.close();
  }
}

/** A file that is not there any more was exchanged or deleted. */
function gone(error: unknown): undefined {
  if (error instanceof FileSystemError && error.isMissing) return undefined;
  throw error;
}
