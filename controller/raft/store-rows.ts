/**
 * The keys and row format of the Raft store. Every value except a snapshot chunk is
 *
 *   | CRC-32C of the rest, 4 bytes big-endian | protobuf row |
 *
 * Decoders return undefined on a checksum mismatch. Entry rows repeat their index, so that a row
 * under the wrong key is detected too (rule torn-tail-or-corruption).
 */

import {
  QuorumBoundsRow,
  QuorumEntryRow,
  QuorumSnapshotRow,
  QuorumVoteRow,
} from '../../proto/generated/highwater/peer/v1/raft.ts';
import { type LogIndex, logIndex, term as makeTerm, type Term } from '../../proto/model/offset.ts';
import { encodeStored } from '../../proto/model/primitives/stored.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import {
  entryBodyFromWire,
  entryToWire,
  headFromWire,
  headToWire,
  identityToWire,
  voterFromWire,
} from './codec.ts';
import type { LogEntry, LogPosition } from './core/log.ts';
import type { SnapshotHead } from './core/messages.ts';
import type { HardState } from './core/state.ts';

/** Tables that the store must have been opened with. */
export const quorumTables = ['quorum', 'quorum-log', 'quorum-snapshot', 'quorum-damaged'] as const;

export const hardStateKey = Buffer.from('vote');
export const boundsKey = Buffer.from('bounds');
export const snapshotKey = Buffer.from('snapshot');
/** Where the row of a damaged snapshot is kept, so that its intact chunks can still be found. */
export const damagedSnapshotKey = Buffer.from('damaged-snapshot');

/** Snapshot bytes per row. */
export const chunkBytes = 1024 * 1024;

/** The range of entries that the log must contain. Written with every commit. */
export interface LogBounds {
  readonly base: { readonly index: LogIndex; readonly term: HardState['term'] };
  readonly lastIndex: LogIndex;
  readonly lastTerm?: Term | undefined;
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
              lastIndex: damage.last?.index,
              lastTerm: damage.last?.term,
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
          : {
              term: damage.term,
              lostTo: damage.lostTo ?? Number.POSITIVE_INFINITY,
              last: lastPosition(damage),
            },
    };
  });
}

/** Undefined for a row that version 0.1.0 wrote. */
export function lastPosition({
  lastIndex: index,
  lastTerm: term,
}: {
  readonly lastIndex?: LogIndex | undefined;
  readonly lastTerm?: Term | undefined;
}): LogPosition | undefined {
  return index === undefined || term === undefined ? undefined : { index, term };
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

export function encodeEntry(entry: LogEntry, durableBefore: LogIndex, previousTerm?: Term): Buffer {
  const data = entry.body.kind === 'command' ? Buffer.from(entry.body.data) : Buffer.alloc(0);
  const { index } = entry;
  return withChecksum(
    encodeStored(QuorumEntryRow, {
      index,
      entry: entryToWire(entry),
      durableBefore,
      previousTerm,
      data,
    }),
  );
}

/** An entry, and the last index that was durable before the write that stored it. */
export interface StoredEntry {
  readonly entry: LogEntry;
  readonly durableBefore: LogIndex;
  readonly previousTerm: Term | undefined;
}

export function decodeEntry(value: Uint8Array): StoredEntry | undefined {
  return decodeChecked(value, (bytes) => {
    const { index, entry, durableBefore, previousTerm, data } = QuorumEntryRow.decode(bytes);
    const { term, kind, voters, dataBytes } = entry ?? {
      term: makeTerm(0),
      kind: 'unspecified' as const,
      voters: [],
      dataBytes: 0,
    };
    const body = entryBodyFromWire({ term, kind, voters, dataBytes }, data);
    return { entry: { index, term, body }, durableBefore, previousTerm };
  });
}

type SnapshotRow = Omit<QuorumSnapshotRow, 'head'> & { readonly head: SnapshotHead };

export function encodeSnapshotRow({ head, ...chunks }: SnapshotRow): Buffer {
  return withChecksum(encodeStored(QuorumSnapshotRow, { head: headToWire(head), ...chunks }));
}

export function decodeSnapshotRow(value: Uint8Array): SnapshotRow | undefined {
  return decodeChecked(value, (bytes) => {
    const { head, ...chunks } = QuorumSnapshotRow.decode(bytes);
    return { head: headFromWire(head), ...chunks };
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
