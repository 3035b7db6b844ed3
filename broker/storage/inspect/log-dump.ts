/** `highwater log dump`: the batches or the records of one log of a stopped node, in order. */
import { loadCompression } from '../../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { type LogKey, logName } from '../log-key.ts';
import { listSegmentFiles, type SegmentFile } from '../segment-files.ts';
import { type ScannedBatch, type ScanResult, scanFile } from '../segment-scan.ts';
import type { OfflineDirectory } from './stopped-directory.ts';

/** Which part of which log. Offsets are half-open. */
export interface DumpRequest {
  readonly key: LogKey;
  readonly from: number;
  readonly to: number;
  readonly what: 'batches' | 'records';
  /** Awaited after each portion: without that the lines would pile up before a slow reader. */
  readonly drain?: () => Promise<void>;
}

const portionBytes = 1024 * 1024;

/** One line of a dump: plain data, for a table or for JSON. Bytes that are no text are base64. */
export type DumpLine = Readonly<Record<string, string | number | boolean | null>>;

/** Calls back for each batch or record; bad bytes are a line of their own and end their segment. */
export async function dumpLog(
  directory: OfflineDirectory,
  request: DumpRequest,
  onLine: (line: DumpLine) => void,
): Promise<void> {
  if (request.what === 'records') await loadCodecs();
  const folder = `${directory.path}/logs/${logName(request.key)}`;
  const files = await listSegmentFiles(directory.fs, folder);
  for (const [at, file] of files.entries()) {
    if (file.baseOffset >= request.to) return;
    if ((files[at + 1]?.baseOffset ?? request.to) <= request.from) continue;
    await dumpSegment(directory, { request, file, onLine });
  }
}

/** Batches of one that is not installed are lines that say so. */
async function loadCodecs(): Promise<void> {
  for (const name of compressionNames) await loadCompression(name).catch(() => undefined);
}

async function dumpSegment(
  directory: OfflineDirectory,
  dump: {
    readonly request: DumpRequest;
    readonly file: SegmentFile;
    readonly onLine: (line: DumpLine) => void;
  },
): Promise<void> {
  const { request, file, onLine } = dump;
  let end: ScanResult | undefined;
  do {
    const { position: from = 0, nextOffset, epoch = -1 } = end ?? {};
    const range = {
      from,
      to: file.bytes,
      nextOffset,
      epoch,
      checkCrc: true,
      stopAtUnreadable: true,
    };
    end = await scanFile(directory.handles, file.path, range, (batch) => {
      const { header, position } = batch;
      if (header.baseOffset >= request.to) return 'stop';
      if (header.lastOffset < request.from) return 'continue';
      if (request.what === 'batches') onLine(batchLine(file, batch));
      else for (const line of recordLines(batch, request)) onLine(line);
      return position + header.byteLength - from < portionBytes ? 'continue' : 'stop';
    });
    await request.drain?.();
  } while (end.kind === 'stopped' && (end.nextOffset ?? 0) < request.to);
  if (end.kind !== 'bad') return;
  onLine({ file: file.path, position: end.position, bad: end.reason ?? 'bad bytes' });
}

function batchLine(file: SegmentFile, { header, position }: ScannedBatch): DumpLine {
  return {
    baseOffset: header.baseOffset,
    lastOffset: header.lastOffset,
    records: header.recordCount,
    leaderEpoch: header.leaderEpoch,
    maxTimestamp: header.maxTimestamp,
    bytes: header.byteLength,
    compression: header.compression,
    producerId: header.producerId,
    producerEpoch: header.producerEpoch,
    baseSequence: header.baseSequence,
    segment: file.baseOffset,
    position,
  };
}

function* recordLines(
  { header, chunk }: ScannedBatch,
  { from, to }: DumpRequest,
): Iterable<DumpLine> {
  const cursor = openBatch(chunk, header);
  if ('kind' in cursor) {
    yield { offset: header.baseOffset, bad: cursor.reason };
    return;
  }
  while (cursor.next()) if (cursor.offset >= from && cursor.offset < to) yield recordLine(cursor);
}

function recordLine(cursor: RecordCursor): DumpLine {
  const headers = cursor.headers().map(({ key, value }) => [key, textOf(value)]);
  return {
    offset: cursor.offset,
    timestamp: cursor.timestamp,
    key: textOf(cursor.key()),
    value: textOf(cursor.value()),
    headers: headers.length === 0 ? null : JSON.stringify(headers),
  };
}

/** Bytes that are UTF-8 as text, all others as base64. */
function textOf(bytes: Buffer | null): string | null {
  if (bytes === null) return null;
  const text = bytes.toString('utf8');
  return text.includes('\uFFFD') ? `base64:${bytes.toString('base64')}` : text;
}
