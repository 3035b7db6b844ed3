/** `highwater log dump`: the batches or the records of one log's folder, in order. */
import { loadCompression } from '../../../proto/records/compression/codecs.ts';
import { compressionNames } from '../../../proto/records/compression-id.ts';
import { decodeMarker, isControl, isTransactional } from '../../../proto/records/control-batch.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { RecordCursor } from '../../../proto/records/record-cursor.ts';
import { listSegmentFiles, type SegmentFile } from '../segment/segment-files.ts';
import type { ScannedBatch } from '../segment/segment-scan.ts';
import type { OfflineDirectory } from './offline-directory.ts';
import { damagedOffsets, scanPastDamage } from './scan-past-damage.ts';

/** Selects the offset range [from, to) of one log. */
export interface DumpRequest {
  readonly folder: string;
  readonly from: number;
  readonly to: number;
  /** If set, there is a line per record instead of one per batch. */
  readonly recordLine?: ((record: RecordCursor) => DumpLine) | undefined;
  /** Awaited after about every MiB of input, so that slow output applies backpressure. */
  readonly drain?: () => Promise<void>;
}

const drainIntervalBytes = 1024 * 1024;

/** One output row, for a table or JSON. */
export type DumpLine = Readonly<Record<string, unknown>>;

/** Emits a line per batch or record. Each damaged range gets a line with the field `bad`. */
export async function dumpLog(
  { fs, handles }: Pick<OfflineDirectory, 'fs' | 'handles'>,
  request: DumpRequest,
  onLine: (line: DumpLine) => void,
): Promise<void> {
  if (request.recordLine !== undefined) await loadCodecs();
  const files = await listSegmentFiles(fs, request.folder);
  for (const [index, file] of files.entries()) {
    if (file.baseOffset >= request.to) return;
    if ((files[index + 1]?.baseOffset ?? request.to) <= request.from) continue;
    await dumpSegment(handles, { request, file, onLine });
  }
}

/** A codec that is not installed is reported per batch instead. */
async function loadCodecs(): Promise<void> {
  for (const name of compressionNames) await loadCompression(name).catch(() => undefined);
}

async function dumpSegment(
  handles: OfflineDirectory['handles'],
  dump: {
    readonly request: DumpRequest;
    readonly file: SegmentFile;
    readonly onLine: (line: DumpLine) => void;
  },
): Promise<void> {
  const { request, file, onLine } = dump;
  let drainedAt = 0;
  const steps = scanPastDamage(handles, file, (batch) => {
    const { header, position } = batch;
    if (header.baseOffset >= request.to) return 'stop';
    if (header.lastOffset < request.from) return 'continue';
    for (const line of linesOf(file, batch, request)) onLine(line);
    return position + header.byteLength - drainedAt < drainIntervalBytes ? 'continue' : 'stop';
  });
  for await (const step of steps) {
    const { kind, position, nextOffset, reason, next } = step;
    await request.drain?.();
    drainedAt = position;
    if (nextOffset >= request.to) return;
    if (kind === 'bad' && (next?.header.baseOffset ?? Infinity) > request.from)
      onLine({ file: file.path, position, offsets: damagedOffsets(step), bad: reason });
  }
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

function* linesOf(
  file: SegmentFile,
  batch: ScannedBatch,
  { from, to, recordLine }: DumpRequest,
): Iterable<DumpLine> {
  if (recordLine === undefined) {
    yield batchLine(file, batch);
    return;
  }
  const { header, chunk } = batch;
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
