/**
 * The keys and row format of the Raft store. Every value except a snapshot chunk is
 *
 *   | CRC-32C of the rest, 4 bytes big-endian | protobuf row |
 *
 * Decoders return undefined on a checksum mismatch. Entry rows repeat their index, so that a row
 * under the wrong key is detected too (rule B4.15).
 */

import {
  QuorumBoundsRow,
  QuorumEntryRow,
  QuorumSnapshotRow,
  QuorumVoteRow,
} from '../../proto/generated/highwater/peer/v1/raft.ts';
import { type LogIndex, logIndex, term as makeTerm } from '../../proto/model/offset.ts';
import { encodeStored } from '../../proto/model/stored.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import {
  entryBodyFromWire,
  entryToWire,
  headFromWire,
  headToWire,
  identityToWire,
  voterFromWire,
} from './codec.ts';
import type { LogEntry } from './core/log.ts';
import type { SnapshotHead } from './core/messages.ts';
import type { HardState } from './core/state.ts';

/** Tables that the store must have been opened with. */
export const quorumTables = ['quorum', 'quorum-log', 'quorum-snapshot', 'quorum-damaged'] as const;

export const hardStateKey = Buffer.from('vote');
export const boundsKey = Buffer.from('bounds');
export const snapshotKey = Buffer.from('snapshot');

/** The range of entries that the log must contain. Written with every commit. */
export interface LogBounds {
  readonly base: { readonly index: LogIndex; readonly term: HardState['term'] };
  readonly lastIndex: LogIndex;
  readonly commitIndex?: LogIndex | undefined;
}

/** Big-endian, so that keys sort in index order. */
export function entryKey(index: number): Buffer {
  const key = Buffer.alloc(8);
  key.writeBigUInt64BE(BigInt(index));
  return key;
}

export function chunkKey(index: LogIndex, chunk: number): Buffer {
  const key = Buffer.alloc(12);
  key.writeBigUInt64BE(BigInt(index));
  key.writeUInt32BE(chunk, 8);
  return key;
}

export function encodeHardState({ term, vote, damage, halt }: HardState): Buffer {
  return withChecksum(
    encodeStored(QuorumVoteRow, {
      term,
      vote: vote === undefined ? undefined : identityToWire(vote),
      halt: halt && Buffer.from(halt),
      damage:
        damage === undefined
          ? undefined
          : {
              term: damage.term,
              lostTo: Number.isFinite(damage.lostTo) ? logIndex(damage.lostTo) : undefined,
            },
    }),
  );
}

export function decodeHardState(value: Uint8Array): HardState | undefined {
  return decodeChecked(value, (bytes) => {
    const { term, vote, damage, halt } = QuorumVoteRow.decode(bytes);
    return {
      term,
      vote: vote === undefined ? undefined : voterFromWire(vote).id,
      ...(halt && { halt: Buffer.from(halt) }),
      damage:
        damage === undefined
          ? undefined
          : { term: damage.term, lostTo: damage.lostTo ?? Number.POSITIVE_INFINITY },
    };
  });
}

export function encodeBounds({ base, ...ends }: LogBounds): Buffer {
  return withChecksum(
    encodeStored(QuorumBoundsRow, { baseIndex: base.index, baseTerm: base.term, ...ends }),
  );
}

export function decodeBounds(value: Uint8Array): LogBounds | undefined {
  return decodeChecked(value, (bytes) => {
    const { baseIndex, baseTerm, ...ends } = QuorumBoundsRow.decode(bytes);
    return { base: { index: baseIndex, term: baseTerm }, ...ends };
  });
}

export function encodeEntry(entry: LogEntry, durableBefore: LogIndex): Buffer {
  const data = entry.body.kind === 'command' ? Buffer.from(entry.body.data) : Buffer.alloc(0);
  const { index } = entry;
  return withChecksum(
    encodeStored(QuorumEntryRow, { index, entry: entryToWire(entry), durableBefore, data }),
  );
}

/** An entry, and the last index that was durable before the write that stored it. */
interface StoredEntry {
  readonly entry: LogEntry;
  readonly durableBefore: LogIndex;
}

export function decodeEntry(value: Uint8Array): StoredEntry | undefined {
  return decodeChecked(value, (bytes) => {
    const { index, entry, durableBefore, data } = QuorumEntryRow.decode(bytes);
    const { term, kind, voters, dataBytes } = entry ?? {
      term: makeTerm(0),
      kind: 'unspecified' as const,
      voters: [],
      dataBytes: 0,
    };
    const body = entryBodyFromWire({ term, kind, voters, dataBytes }, data);
    return { entry: { index, term, body }, durableBefore };
  });
}

export function encodeSnapshotRow(head: SnapshotHead, chunks: number): Buffer {
  return withChecksum(encodeStored(QuorumSnapshotRow, { head: headToWire(head), chunks }));
}

export function decodeSnapshotRow(
  value: Uint8Array,
): { readonly head: SnapshotHead; readonly chunks: number } | undefined {
  return decodeChecked(value, (bytes) => {
    const { head, chunks } = QuorumSnapshotRow.decode(bytes);
    return { head: headFromWire(head), chunks };
  });
}

function withChecksum(body: Buffer): Buffer {
  const row = Buffer.allocUnsafe(4 + body.length);
  row.writeUInt32BE(crc32c(body));
  row.set(body, 4);
  return row;
}

/** Returns undefined if the checksum does not match. */
function decodeChecked<Row>(value: Uint8Array, read: (bytes: Uint8Array) => Row): Row | undefined {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length);
  if (bytes.length < 4 || bytes.readUInt32BE() !== crc32c(bytes.subarray(4))) return undefined;
  return read(bytes.subarray(4));
}
