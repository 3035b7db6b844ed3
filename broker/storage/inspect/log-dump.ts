/** `highwater log dump`: the batches or the records of one log of a stopped node, in order. */
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { loadCompression } from '../../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import { decodeMarker, isControl, isTransactional } from '../../../proto/records/control-batch.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { logName } from '../log-key.ts';
import { listSegmentFiles, type SegmentFile } from '../segment/segment-files.ts';
import { type ScannedBatch, type ScanResult, scanFile } from '../segment/segment-scan.ts';
import type { OfflineDirectory } from './offline-directory.ts';

/** Selects the offset range [from, to) of one log. */
export interface DumpRequest {
  readonly key: TopicIdPartition;
  readonly from: number;
  readonly to: number;
  readonly what: 'batches' | 'records';
  /** Awaited after about every MiB of input, so that slow output applies backpressure. */
  readonly drain?: () => Promise<void>;
}

const drainIntervalBytes = 1024 * 1024;

/** One output row, for a table or JSON. */
export type DumpLine = Readonly<Record<string, string | number | boolean | null>>;

/** Emits a line per batch or record. Corruption gets its own line and skips to the next segment. */
export async function dumpLog(
  directory: OfflineDirectory,
  request: DumpRequest,
  onLine: (line: DumpLine) => void,
): Promise<void> {
  if (request.what === 'records') await loadCodecs();
  const folder = `${directory.path}/logs/${logName(request.key)}`;
  const files = await listSegmentFiles(directory.fs, folder);
  for (const [index, file] of files.entries()) {
    if (file.baseOffset >= request.to) return;
    if ((files[index + 1]?.baseOffset ?? request.to) <= request.from) continue;
    await dumpSegment(directory, { request, file, onLine });
  }
}

/** A codec that is not installed is reported per batch instead. */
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
      return position + header.byteLength - from < drainIntervalBytes ? 'continue' : 'stop';
    });
    await request.drain?.();
  } while (end.kind === 'stopped' && (end.nextOffset ?? 0) < request.to);
  if (end.kind !== 'bad') return;
  onLine({ file: file.path, position: end.position, bad: end.reason ?? 'invalid batch' });
}

function batchLine(file: SegmentFile, batch: ScannedBatch): DumpLine {
  const { header, position } = batch;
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
    ...(isTransactional(header) && { transaction: transactionRole(batch) }),
    segment: file.baseOffset,
    position,
  };
}

function transactionRole({ header, chunk }: ScannedBatch): string {
  return isControl(header) ? (decodeMarker(chunk, header)?.outcome ?? 'invalid marker') : 'data';
}

function* recordLines(
  { header, chunk }: ScannedBatch,
  { from, to }: DumpRequest,
): Iterable<DumpLine> {
  const marker = decodeMarker(chunk, header);
  if (marker !== undefined) {
    const { outcome, ...producer } = marker;
    yield {
      offset: header.baseOffset,
      timestamp: header.maxTimestamp,
      transaction: outcome,
      ...producer,
    };
    return;
  }
  const cursor = openBatch(chunk, header);
  if ('kind' in cursor) {
    yield { offset: header.baseOffset, bad: cursor.reason };
    return;
  }
  while (cursor.next()) if (cursor.offset >= from && cursor.offset < to) yield recordLine(cursor);
}

function recordLine(cursor: RecordCursor): DumpLine {
  const headers = cursor.headers().map(({ key, value }) => [key, formatBytes(value)]);
  return {
    offset: cursor.offset,
    timestamp: cursor.timestamp,
    key: formatBytes(cursor.key()),
    value: formatBytes(cursor.value()),
    headers: headers.length === 0 ? null : JSON.stringify(headers),
  };
}

/** Returns valid UTF-8 as text, and anything else as base64. */
function formatBytes(bytes: Buffer | null): string | null {
  if (bytes === null) return null;
  const text = bytes.toString('utf8');
  return text.includes('\uFFFD') ? `base64:${bytes.toString('base64')}` : text;
}
