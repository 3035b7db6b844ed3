/** Round trips of the stored formats that are laid out by hand. Record batches have theirs in `proto/records`. */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { AuditLog } from '../../broker/security/audit-log.ts';
import { formatCheckedFile, parseCheckedFile } from '../../broker/storage/checked-file.ts';
import { packProducers, unpackProducers } from '../../broker/storage/core/packed-producers.ts';
import {
  decodeBlock,
  encodeBlock,
  readBlockHeader,
} from '../../broker/storage/flush/journal-format.ts';
import * as rows from '../../broker/storage/log-metadata.ts';
import { decodeIndex, encodeIndex } from '../../broker/storage/segment/index-store.ts';
import * as bucket from '../../broker/tiering/bucket-format.ts';
import { appendObject, appendPage, emptyManifest } from '../../broker/tiering/core/manifest.ts';
import { Journal } from '../../controller/events/core/journal.ts';
import { type PartitionNumber, topicId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { type LeaderEpoch, type Offset, offset, revision } from '../../proto/model/offset.ts';
import { BatchBuilder } from '../../proto/records/batch-builder.ts';
import { stampBatch } from '../../proto/records/batch-header.ts';
import { loggerTo } from '../../proto/runtime/node/pino-logger.ts';
import { VirtualTime } from '../../tools/testing/virtual/virtual-time.ts';
import { manifestWriter, sampleManifest } from '../broker/tiering/fixtures.ts';
import { anyBytes, anyText, between, few, forAll, optional } from './arbitraries.ts';

const count = between(0);
const anyOffset = between<Offset>(0);
const timestamp = between(-1);
const sequence = between(0, 2 ** 31 - 1);
const leaderEpoch = between<LeaderEpoch>(0, limits.maxLeaderEpoch);
const producerEpoch = between(0, limits.maxProducerEpoch);
const aborted = fc.record({
  producerId: count,
  firstOffset: count,
  markerOffset: count,
  laterStart: count,
});

function expectRoundTrips<Value, Stored>(
  values: fc.Arbitrary<NoInfer<Value>>,
  encode: (value: Value) => Stored,
  decode: (stored: Stored) => unknown,
): Promise<void> {
  return forAll(values, (value) => expect(decode(encode(value))).toEqual(value));
}

describe('the data directory', () => {
  it('round-trips log metadata', () => {
    const values = fc.record({
      flushMode: fc.constantFrom('ack', 'os'),
      logStartOffset: anyOffset,
      highWatermark: anyOffset,
      checkpointEnd: fc.record({ offset: anyOffset, segmentBase: anyOffset, position: count }),
      isTruncating: fc.boolean(),
      bytes: count,
      oldestTimestamp: timestamp,
      journalFence: count,
      verifiedEpoch: between(-1, limits.maxLeaderEpoch),
      verifiedEnd: optional(anyOffset),
      epochs: few(fc.record({ epoch: leaderEpoch, startOffset: anyOffset })),
      damage: optional(fc.record({ at: anyOffset, logEndBefore: anyOffset })),
      reliedOnPageCache: fc.boolean(),
      hasTransactions: fc.boolean(),
    });
    return expectRoundTrips(values, rows.encodeLogMetadata, rows.decodeLogMetadata);
  });

  it('refuses numbers that it could not read back', () => {
    const metadata = { ...rows.newLogMetadata(offset(0), 'ack', 0), oldestTimestamp: -2 };
    expect(() => rows.encodeLogMetadata(metadata)).toThrow('readable');
    const checkpoint = { cleanedTo: 0, cleanBytes: 0, nextHorizonMs: 2 ** 53 };
    expect(() => rows.encodeCleanerCheckpoint(checkpoint)).toThrow('9007199254740992');
  });

  it('round-trips producer snapshots', async () => {
    const batch = fc.record({
      firstSequence: sequence,
      lastSequence: sequence,
      baseOffset: between(-1),
      lastOffset: count,
    });
    const batches = fc.array(batch, { maxLength: limits.producerBatchesRemembered });
    const entries = few(
      fc.record({ producerId: count, epoch: producerEpoch, lastTimestamp: timestamp, batches }),
    );
    await expectRoundTrips(entries, packProducers, (packed) => [...unpackProducers(packed)]);
    const transactions = fc.record({
      open: few(
        fc.record({ producerId: count, producerEpoch, firstOffset: count, openedAtMs: count }),
      ),
      unstable: few(fc.record({ firstOffset: count, markerOffset: count })),
      unsavedAborts: fc.constant([]),
    });
    const snapshots = fc.record({
      endOffset: count,
      largestTimestamp: timestamp,
      producers: entries.map(packProducers),
      transactions: optional(transactions),
    });
    await expectRoundTrips(snapshots, rows.encodeProducers, rows.decodeProducers);
  });

  it('round-trips aborted transactions', () =>
    expectRoundTrips(aborted, rows.encodeAbortedTransaction, rows.decodeAbortedTransaction));

  it('round-trips compaction checkpoints', () =>
    expectRoundTrips(
      fc.record({ cleanedTo: count, cleanBytes: count, nextHorizonMs: timestamp }),
      rows.encodeCleanerCheckpoint,
      rows.decodeCleanerCheckpoint,
    ));

  it('round-trips segment indexes', () => {
    const entries = few(fc.tuple(count, count, timestamp)).map((all) => all.flat());
    const values = fc.record({
      indexedTo: count,
      firstTimestamp: between(Number.MIN_SAFE_INTEGER),
      largestTimestamp: timestamp,
      entries,
    });
    return expectRoundTrips(values, encodeIndex, decodeIndex);
  });

  it('round-trips blocks of the flush journal, copied or vectored', () => {
    const key = fc.record({
      topicId: fc.uuid().map(topicId),
      partition: between<PartitionNumber>(0, limits.maxTopicPartitions),
    });
    const entry = fc
      .record({ key, segmentBase: anyOffset, position: between(0, 2 ** 31), payload: anyBytes })
      .map(({ payload, ...rest }) => ({ ...rest, buffers: [payload], bytes: payload.length }));
    return forAll(
      fc.tuple(few(entry), between(1), fc.constantFrom(0, 4096)),
      ([entries, number, scratch]) => {
        const block = Buffer.concat(encodeBlock(entries, number, Buffer.alloc(scratch)));
        const header = readBlockHeader(block);
        expect(header?.sequence).toBe(number);
        expect(decodeBlock(block.subarray(0, header?.bytes))).toEqual(entries);
      },
    );
  });

  it('round-trips small files', () =>
    expectRoundTrips(
      fc.record({ host: fc.oneof(anyText, fc.constant('\ud800')), epoch: count }),
      (content: Record<string, unknown>) => Buffer.from(formatCheckedFile(content)),
      (bytes) => parseCheckedFile(String(bytes)),
    ));
});

describe('the bucket', () => {
  it('round-trips the index, snapshot, page and manifest of any batches', () => {
    const batch = fc.record({
      producerId: between(-1),
      producerEpoch,
      baseSequence: sequence,
      timestamp: count,
      aborted,
    });
    const batches = fc.array(batch, { minLength: 2, maxLength: 3 });
    return forAll(
      fc.tuple(between<Offset>(0, 2 ** 52), leaderEpoch, batches),
      ([start, epoch, all]) => {
        let manifest = emptyManifest(manifestWriter, start);
        for (const fields of all) {
          const records = new BatchBuilder({ maxBytes: 100 });
          records.append(fields.timestamp, null, null);
          const bytes = records.seal(fields);
          stampBatch(bytes, 0, { baseOffset: manifest.endOffset, leaderEpoch: epoch });
          const builder = new bucket.ObjectBuilder(manifest, undefined, 0);
          builder.add(bytes, [fields.aborted]);
          const object = builder.finish(1_000);
          const [, index = bytes, snapshot = bytes] = object.parts;
          expect(bucket.decodeObjectIndex(index, object.extent)?.aborts).toEqual([fields.aborted]);
          expect(rows.decodeProducers(snapshot)).toEqual(object.producers);
          manifest = appendObject(manifest, object);
        }
        const page = bucket.buildPage(manifest);
        expect(bucket.decodePage(page.bytes, page.extent)?.objects).toEqual(
          manifest.objects.slice(0, -1),
        );
        manifest = appendPage(manifest, page.extent);
        expect(bucket.decodeManifest(bucket.encodeManifest(manifest))).toEqual(manifest);
      },
    );
  });

  it('refuses a manifest that it could not read back', () => {
    const manifest = sampleManifest(1);
    expect(() => bucket.encodeManifest({ ...manifest, nextProducerId: 2 ** 53 })).toThrow(
      'next_producer_id',
    );
    expect(() => bucket.encodeManifest({ ...manifest, objects: [] })).toThrow('all offsets');
  });
});

it('the audit log writes a change with any text as one line of JSON', () =>
  forAll(fc.record({ name: anyText, values: few(anyText), number: count }), async (request) => {
    let written = '';
    const logger = loggerTo({ write: (line: string) => (written += line) }, { level: 'info' });
    const principal = { name: request.name, host: '', roles: [] };
    await new AuditLog(logger, new VirtualTime().clock).change(principal, 'test', request, () =>
      Promise.resolve(),
    );
    const [line = '', ...rest] = String(Buffer.from(written)).split('\n');
    expect(rest).toEqual(['']);
    expect(JSON.parse(line)).toMatchObject({ principal: request.name, request });
  }));

it('the event journal returns every event, in pages that fit in a link header', () =>
  forAll(
    between(0, 4_096),
    (length) => {
      const journal = new Journal();
      const event = {
        kind: 'topic-created',
        subject: 't',
        reason: '€'.repeat(length),
        details: {},
      } as const;
      journal.append(
        Array.from({ length: 200 }, () => event),
        { timestampMs: 0, revision: revision(1) },
      );
      for (let next = 1; next <= 200;) {
        const { events, nextSequence } = journal.read({ fromSequence: next, limit: 500 });
        expect(Buffer.byteLength(JSON.stringify(events))).toBeLessThan(limits.maxLinkHeaderBytes);
        expect(events[0]).toMatchObject({ ...event, sequence: next });
        next += events.length;
        expect(nextSequence).toBe(next);
      }
    },
    6,
  ));
