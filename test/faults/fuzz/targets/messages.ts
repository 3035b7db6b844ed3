/** Fuzz targets for protobuf messages and the record formats built on them. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import {
  decodeGroupRecord,
  encodeGroupRecord,
} from '../../../../broker/coordinator/group/record-codec.ts';
import {
  claimRemoval,
  type LockRecord,
} from '../../../../broker/coordinator/lock/core/lock-table.ts';
import { lockMachine } from '../../../../broker/coordinator/lock/lock-machine.ts';
import type {
  StateMachine,
  StoredRecord,
} from '../../../../broker/coordinator/runtime/state-machine.ts';
import {
  decodeTransactionRecord,
  encodeTransactionRecord,
} from '../../../../broker/coordinator/transaction/record-codec.ts';
import type { QueueRecord } from '../../../../broker/queue/core/share-store.ts';
import { queueMachine } from '../../../../broker/queue/queue-machine.ts';
import { StoredTransaction } from '../../../../proto/generated/highwater/transaction/v1/records.ts';
import { encodeRecords } from '../../../../proto/metadata/records.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import {
  decodeErrorDetails,
  type ErrorInfo,
  encodeErrorDetails,
} from '../../../../proto/rpc/error-details.ts';
import { decodeRecords } from '../../../support/decode-records.ts';
import { seededRandom } from '../random.ts';
import type { FuzzTarget } from '../runner.ts';
import { type Codec, checkDecoder } from './decoder-invariants.ts';
import { sampleMessage, schemaFiles, typesOf } from './sample-messages.ts';

interface GeneratedCodec {
  encode(message: unknown): readonly Uint8Array[];
  decode(bytes: Buffer): unknown;
}

/** In a fixed order, because inputs select a codec by index. */
const codecs: Codec<unknown>[] = [];
const names: string[] = [];
const samplesEach = 6;

/** Every generated protobuf decoder. Input: a two-byte codec index, then the message. */
export const messagesTarget: FuzzTarget = {
  name: 'messages',
  async seeds() {
    await loadCodecs();
    const random = seededRandom(1);
    return names.flatMap((name, index) =>
      Array.from({ length: samplesEach }, () => {
        const choice = Buffer.of(index >> 8, index & 0xff);
        return Buffer.concat([choice, sampleMessage(name, random)]);
      }),
    );
  },
  check(input) {
    if (input.length < 2) return;
    const codec = codecs[input.readUInt16BE() % codecs.length];
    if (codec !== undefined) checkDecoder(codec, input.subarray(2));
  },
};

async function loadCodecs(): Promise<void> {
  if (codecs.length > 0) return;
  for (const file of schemaFiles) {
    const exports = await importGenerated(file.replace(/\.proto$/, '.ts'));
    for (const name of typesOf(file)) {
      const codec = exports[name.slice(name.lastIndexOf('.') + 1)];
      if (!isCodec(codec)) throw new Error(`${file} has no codec for ${name}`);
      names.push(name);
      codecs.push({
        decode: (bytes) => codec.decode(bytes),
        encode: (message) => Buffer.concat(codec.encode(message)),
      });
    }
  }
}

const generated = fileURLToPath(new URL('../../../../proto/generated', import.meta.url));

async function importGenerated(module: string): Promise<Readonly<Record<string, unknown>>> {
  const isThere = readdirSync(generated, { recursive: true, encoding: 'utf8' }).includes(module);
  if (!isThere) throw new Error(`${module} was not generated: run npm run proto`);
  return (await import(pathToFileURL(join(generated, module)).href)) as Record<string, unknown>;
}

function isCodec(value: unknown): value is GeneratedCodec {
  return typeof value === 'object' && value !== null && 'decode' in value && 'encode' in value;
}

/** The records of one metadata change. */
export const metadataRecordsTarget: FuzzTarget = {
  name: 'metadata-records',
  async seeds() {
    const random = seededRandom(1);
    return Array.from({ length: 40 }, () => {
      const count = 1 + random.below(3);
      return Buffer.concat(Array.from({ length: count }, () => delimited(random)));
    });
  },
  check: (input) => checkDecoder({ decode: decodeRecords, encode: encodeRecords }, input),
};

function delimited(random: ReturnType<typeof seededRandom>): Buffer {
  const bytes = sampleMessage('highwater.metadata.v1.MetadataRecord', random);
  const { length } = bytes;
  return Buffer.concat([Buffer.of((length & 127) | 128, length >> 7), bytes]);
}

/** Group coordinator records. Input: a key length byte, the key and the value (empty for null). */
export const groupRecordsTarget: FuzzTarget = {
  name: 'group-records',
  async seeds() {
    const random = seededRandom(1);
    return Array.from({ length: 300 }, () => {
      const key = sampleMessage('highwater.group.v1.GroupRecordKey', random);
      return joinKeyValue(key, sampleMessage('highwater.group.v1.GroupRecord', random));
    });
  },
  check(input) {
    checkDecoder(
      {
        decode(bytes) {
          const end = 1 + (bytes[0] ?? 0);
          const value = bytes.subarray(end);
          return decodeGroupRecord(bytes.subarray(1, end), value.length === 0 ? null : value);
        },
        encode(record) {
          const { key, value } = encodeGroupRecord(record);
          return joinKeyValue(key, value ?? Buffer.alloc(0));
        },
      },
      input,
    );
  },
};

/** The value of a transaction coordinator's record. */
export const transactionRecordsTarget: FuzzTarget = {
  name: 'transaction-records',
  async seeds() {
    const random = seededRandom(1);
    return Array.from({ length: 40 }, () => {
      const sample = StoredTransaction.decode(
        sampleMessage('highwater.transaction.v1.StoredTransaction', random),
      );
      return Buffer.concat(
        StoredTransaction.encode({
          ...sample,
          version: 1,
          participants: [{ kind: 'group', key: 'billing' }],
        }),
      );
    });
  },
  check: (input) =>
    checkDecoder(
      {
        decode: (bytes) => decodeTransactionRecord(Buffer.from('billing'), bytes),
        encode: (record) => encodeTransactionRecord(record).value ?? Buffer.alloc(0),
      },
      input,
    ),
};

export const lockRecordsTarget: FuzzTarget = {
  name: 'lock-records',
  async seeds() {
    const claim = {
      name: 'indexer',
      claimId: 'a',
      ttlMs: 1_000,
      value: 'v',
      principal: 'p',
      clientId: 'c',
    };
    const records: LockRecord[] = [
      { kind: 'claim', token: 2n ** 63n, ...claim },
      claimRemoval(claim),
      { kind: 'counter', lastToken: 8n },
      lockMachine.noOp,
    ];
    return records.map((record) => joinStored(lockMachine.encode(record)));
  },
  check: (input) => checkMachine(lockMachine, input),
};

export const queueRecordsTarget: FuzzTarget = {
  name: 'queue-records',
  async seeds() {
    const share = 'queue/topic/0';
    const position = {
      startOffset: offset(3),
      scanOffset: offset(300),
      scanEpoch: leaderEpoch(2),
      deadCount: 1,
    };
    const records: QueueRecord[] = [
      {
        kind: 'head',
        share,
        head: {
          leaderEpoch: 2,
          session: 's',
          sequence: 9,
          revision: 40,
          position,
          owner: 'shop',
          partitionCount: 3,
        },
      },
      { kind: 'head', share, head: undefined },
      { kind: 'block', share, block: 1, value: Buffer.of(10, 2, 16, 1) },
      queueMachine.noOp,
    ];
    return records.map((record) => joinStored(queueMachine.encode(record)));
  },
  check: (input) => checkMachine(queueMachine, input),
};

function checkMachine<Change>(machine: StateMachine<unknown, Change>, input: Buffer): void {
  const decode = (bytes: Buffer) => {
    const end = 3 + 256 * (bytes[1] ?? 0) + (bytes[2] ?? 0);
    return machine.decode(bytes.subarray(3, end), bytes[0] === 0 ? null : bytes.subarray(end));
  };
  checkDecoder({ decode, encode: (record: Change) => joinStored(machine.encode(record)) }, input);
}

/** The first byte distinguishes a tombstone from an empty value. */
function joinStored({ key, value }: StoredRecord): Buffer {
  return Buffer.concat([
    Buffer.of(value === null ? 0 : 1, key.length >> 8),
    joinKeyValue(key, value ?? Buffer.alloc(0)),
  ]);
}

function joinKeyValue(key: Buffer, value: Buffer): Buffer {
  return Buffer.concat([Buffer.of(key.length), key, value]);
}

const encodeErrorInfo = (info: ErrorInfo): Buffer => encodeErrorDetails(9, 'a text', info);

/** The gRPC error details trailer. */
export const errorDetailsTarget: FuzzTarget = {
  name: 'error-details',
  async seeds() {
    const info = { reason: 'NOT_LEADER', domain: 'highwater' };
    const many = Array.from({ length: 70 }, (_, index) => [`detail${index}`, 'v'] as const);
    return [
      encodeErrorInfo({ ...info, metadata: new Map([['leader', '3']]) }),
      encodeErrorInfo({ ...info, metadata: new Map() }),
      encodeErrorInfo({ ...info, metadata: new Map(many) }),
    ];
  },
  check: (input) => checkDecoder({ decode: decodeErrorDetails, encode: encodeErrorInfo }, input),
};
