/** Fuzz targets for the storage formats other than segments. */

import {
  type CheckedContent,
  formatCheckedFile,
  parseCheckedFile,
} from '../../../../broker/storage/checked-file.ts';
import { packProducers } from '../../../../broker/storage/core/packed-producers.ts';
import {
  decodeBlock,
  encodeBlock,
  type JournalEntry,
  readBlockHeader,
} from '../../../../broker/storage/flush/journal-format.ts';
import {
  decodeAbortedTransaction,
  decodeLogMetadata,
  decodeProducers,
  encodeAbortedTransaction,
  encodeLogMetadata,
  encodeProducers,
  newLogMetadata,
} from '../../../../broker/storage/log-metadata.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../../proto/records/batch-header.ts';
import { decodeMarker, encodeMarker } from '../../../../proto/records/control-batch.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import type { FuzzTarget } from '../runner.ts';
import { checkDecoder } from './decoder-invariants.ts';
import { repairBatch } from './record-batch.ts';

/** The checkpoint of a log. */
export const logRecordTarget: FuzzTarget = {
  name: 'log-record',
  async seeds() {
    const fresh = newLogMetadata(offset(0), 'ack', 1);
    const epochs = [3, 9].map((epoch) => ({
      epoch: leaderEpoch(epoch),
      startOffset: offset(epoch * 100),
    }));
    const damage = { at: offset(7), logEndBefore: offset(900) };
    return [fresh, { ...fresh, epochs }, { ...fresh, epochs, damage }].map(encodeLogMetadata);
  },
  repair: repairTrailingCrc,
  check: (input) => checkDecoder({ decode: decodeLogMetadata, encode: encodeLogMetadata }, input),
};

/** A snapshot of producer state. */
export const producerSnapshotTarget: FuzzTarget = {
  name: 'producer-snapshot',
  async seeds() {
    const batch = { firstSequence: 0, lastSequence: 9, baseOffset: 100, lastOffset: 109 };
    const entry = { producerId: 5, epoch: 0, lastTimestamp: 1_700_000_000_000 };
    const head = { endOffset: 200, largestTimestamp: 1_700_000_000_000 };
    return [
      { ...head, producers: packProducers([]) },
      { ...head, producers: packProducers([{ ...entry, batches: [batch] }]) },
      {
        ...head,
        producers: packProducers([{ ...entry, batches: [] }]),
        transactions: {
          open: [{ producerId: 5, producerEpoch: 0, firstOffset: 100, openedAtMs: 7 }],
          unstable: [{ firstOffset: 90, markerOffset: 150 }],
          unsavedAborts: [],
        },
      },
      {
        ...head,
        producers: packProducers(
          [1, 2, 3].map(() => ({ ...entry, batches: [batch, batch, batch] })),
        ),
      },
    ].map(encodeProducers);
  },
  repair: repairTrailingCrc,
  check: (input) => checkDecoder({ decode: decodeProducers, encode: encodeProducers }, input),
};

/** An entry in the table of aborted transactions. */
export const abortedTransactionTarget: FuzzTarget = {
  name: 'aborted-transaction',
  async seeds() {
    return [
      encodeAbortedTransaction({
        producerId: 5,
        firstOffset: 90,
        markerOffset: 150,
        laterStart: 100,
      }),
    ];
  },
  repair: repairTrailingCrc,
  check: (input) =>
    checkDecoder({ decode: decodeAbortedTransaction, encode: encodeAbortedTransaction }, input),
};

/** A control batch, as replication and recovery decode it. */
export const transactionMarkerTarget: FuzzTarget = {
  name: 'transaction-marker',
  async seeds() {
    return (['commit', 'abort'] as const).map((outcome) =>
      encodeMarker({ producerId: 5, producerEpoch: 1, coordinatorEpoch: 2, outcome }, 1),
    );
  },
  repair: repairBatch,
  check(input) {
    const decode = (bytes: Buffer) => {
      const header = readBatchHeader(bytes, 0);
      return header.kind === 'batch' ? decodeMarker(bytes, header) : undefined;
    };
    checkDecoder({ decode, encode: (marker) => encodeMarker(marker, 1) }, input);
  },
};

const key = {
  topicId: topicId('0b6f0c5e-1d2a-4f3b-8c4d-5e6f708192a3'),
  partition: partitionNumber(4),
};

/** A block of the flush journal, without its padding. */
export const journalBlockTarget: FuzzTarget = {
  name: 'journal-block',
  async seeds() {
    const entries = ['first', 'second bytes', ''].map((text, index): JournalEntry => {
      const bytes = Buffer.from(text);
      const place = { key, segmentBase: offset(index), position: index * 50 };
      return { ...place, buffers: [bytes], bytes: bytes.length };
    });
    return [entries, entries.slice(0, 1), []].map(encodeUnpadded);
  },
  repair(input) {
    if (input.length < 24) return input;
    const repaired = Buffer.from(input);
    repaired.writeUInt32BE(repaired.length, 16);
    repaired.writeUInt32BE(crc32c(repaired.subarray(8)), 4);
    return repaired;
  },
  check(input) {
    checkDecoder(
      {
        decode(bytes) {
          const head = readBlockHeader(bytes);
          return head?.bytes === bytes.length ? decodeBlock(bytes) : undefined;
        },
        encode: encodeUnpadded,
      },
      input,
    );
  },
};

function encodeUnpadded(entries: readonly JournalEntry[]): Buffer {
  const bytes = Buffer.concat(encodeBlock(entries, 1, Buffer.alloc(65_536)));
  return bytes.subarray(0, readBlockHeader(bytes)?.bytes);
}

/** Small checksummed JSON files that are replaced atomically. */
export const checkedFileTarget: FuzzTarget = {
  name: 'checked-file',
  async seeds() {
    return [{ version: 1, clusterId: 'c', list: [1, { a: null }] }, {}].map(encodeFile);
  },
  repair(input) {
    const text = input.toString();
    const body = text.slice(0, text.lastIndexOf('\n', text.length - 2));
    const sum = crc32c(Buffer.from(body)).toString(16).padStart(8, '0');
    return Buffer.from(`${body}\ncrc32c ${sum}\n`);
  },
  check(input) {
    checkDecoder(
      { decode: (bytes) => parseCheckedFile(bytes.toString()), encode: encodeFile },
      input,
    );
  },
};

function encodeFile(content: CheckedContent): Buffer {
  return Buffer.from(formatCheckedFile(content));
}

/** Recomputes a trailing CRC. */
export function repairTrailingCrc(input: Buffer): Buffer {
  if (input.length < 4) return input;
  const end = input.length - 4;
  const repaired = Buffer.from(input);
  repaired.writeUInt32BE(crc32c(repaired.subarray(0, end)), end);
  return repaired;
}
