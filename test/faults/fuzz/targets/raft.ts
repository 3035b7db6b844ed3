/** Fuzz targets for Raft messages and stored Raft state. */
import { decodeMessage, encodeMessage } from '../../../../controller/raft/codec.ts';
import {
  decodeBounds,
  decodeEntry,
  decodeHardState,
  decodeSnapshotRow,
  encodeBounds,
  encodeEntry,
  encodeHardState,
  encodeSnapshotRow,
} from '../../../../controller/raft/store-rows.ts';
import { logIndex, term } from '../../../../proto/model/offset.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { voterOf } from '../../../controller/raft/scenarios/core-cluster.ts';
import { seededRandom } from '../random.ts';
import type { FuzzTarget } from '../runner.ts';
import { checkDecoder } from './decoder-invariants.ts';
import { sampleMessage } from './sample-messages.ts';

/** Raft messages. Input: a two-byte header length, the header and the payload. */
export const raftMessageTarget: FuzzTarget = {
  name: 'raft-message',
  async seeds() {
    const random = seededRandom(1);
    const name = 'highwater.peer.v1.RaftMessage';
    const samples = Array.from({ length: 60 }, () => joinMessage(sampleMessage(name, random), []));
    return [...samples, ...sampleAppends()];
  },
  check(input) {
    checkDecoder(
      {
        decode(bytes) {
          if (bytes.length < 2) return undefined;
          const end = 2 + bytes.readUInt16BE();
          return decodeMessage(bytes.subarray(2, end), bytes.subarray(end));
        },
        encode(message) {
          const { header, payload } = encodeMessage(message);
          return joinMessage(header, payload);
        },
      },
      input,
    );
  },
};

/** Append requests that follow an ordinary log index and the largest possible one. */
function sampleAppends(): Buffer[] {
  const firstTerm = term(1);
  return [7, Number.MAX_SAFE_INTEGER].map((index) => {
    const previous = { index: logIndex(index), term: firstTerm };
    const data = Buffer.from('a change');
    const { header, payload } = encodeMessage({
      from: voterOf(1).id,
      to: voterOf(2).id,
      term: firstTerm,
      body: {
        kind: 'append-request',
        previous,
        entries: [
          { ...previous, body: { kind: 'command', data } },
          { ...previous, body: { kind: 'config', voters: [voterOf(1), voterOf(2)] } },
        ],
        commitIndex: logIndex(3),
        round: 2,
      },
    });
    return joinMessage(header, payload);
  });
}

function joinMessage(header: Uint8Array, payload: readonly Uint8Array[]): Buffer {
  return Buffer.concat([Buffer.of(header.length >> 8, header.length & 0xff), header, ...payload]);
}

const rowTypes = ['QuorumVoteRow', 'QuorumBoundsRow', 'QuorumEntryRow', 'QuorumSnapshotRow'];

/** Raft store rows. Input: a byte that selects the row type, a checksum and the row. */
export const raftRowsTarget: FuzzTarget = {
  name: 'raft-rows',
  async seeds() {
    const random = seededRandom(1);
    return rowTypes.flatMap((name, table) =>
      Array.from({ length: 15 }, () => {
        const row = sampleMessage(`highwater.peer.v1.${name}`, random);
        return repairRow(Buffer.concat([Buffer.of(table, 0, 0, 0, 0), row]));
      }),
    );
  },
  repair: repairRow,
  check(input) {
    rowCheckers[(input[0] ?? 0) % rowCheckers.length]?.(input.subarray(1));
  },
};

/** In the same order as `rowTypes`. */
const rowCheckers: readonly ((row: Buffer) => void)[] = [
  (row) => checkDecoder({ decode: decodeHardState, encode: encodeHardState }, row),
  (row) => checkDecoder({ decode: decodeBounds, encode: encodeBounds }, row),
  (row) =>
    checkDecoder(
      {
        decode: decodeEntry,
        encode: (stored) => encodeEntry(stored.entry, stored.durableBefore, stored.previousTerm),
      },
      row,
    ),
  (row) => checkDecoder({ decode: decodeSnapshotRow, encode: encodeSnapshotRow }, row),
];

function repairRow(input: Buffer): Buffer {
  if (input.length < 5) return input;
  const repaired = Buffer.from(input);
  repaired.writeUInt32BE(crc32c(repaired.subarray(5)), 1);
  return repaired;
}
