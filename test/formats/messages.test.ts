/** Round trips of the stored formats that a schema declares. */
import { isUtf8 } from 'node:buffer';
import * as fc from 'fast-check';
import protobuf from 'protobufjs';
import { describe, expect, it } from 'vitest';
import { decodeCopy, encodeCopy } from '../../broker/backup/copy-format.ts';
import { classicPhases } from '../../broker/coordinator/group/core/group-state.ts';
import {
  decodeGroupRecord,
  encodeGroupRecord,
} from '../../broker/coordinator/group/record-codec.ts';
import { lockMachine } from '../../broker/coordinator/lock/lock-machine.ts';
import type { StateMachine } from '../../broker/coordinator/runtime/state-machine.ts';
import { participantKinds } from '../../broker/coordinator/transaction/core/transaction-state.ts';
import {
  decodeTransactionRecord,
  encodeTransactionRecord,
} from '../../broker/coordinator/transaction/record-codec.ts';
import { queueMachine } from '../../broker/queue/queue-machine.ts';
import * as backup from '../../proto/generated/highwater/backup/v1/copies.ts';
import * as group from '../../proto/generated/highwater/group/v1/records.ts';
import * as lock from '../../proto/generated/highwater/lock/v1/records.ts';
import * as metadata from '../../proto/generated/highwater/metadata/v1/records.ts';
import * as peer from '../../proto/generated/highwater/peer/v1/raft.ts';
import * as queue from '../../proto/generated/highwater/queue/v1/records.ts';
import * as tiering from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import * as transaction from '../../proto/generated/highwater/transaction/v1/records.ts';
import { eachRecord, encodeChange, encodeRecords } from '../../proto/metadata/records.ts';
import { validateName } from '../../proto/model/access/acls.ts';
import { encodeStored, type StoredCodec } from '../../proto/model/primitives/stored.ts';
import { anyMessage, anyText, few, forAll, type Overrides, schema } from './arbitraries.ts';

const modules = { backup, group, lock, metadata, peer, queue, tiering, transaction };
const codecs = new Map<string, StoredCodec<object>>(
  Object.entries(modules)
    .flatMap(([space, module]) =>
      Object.entries(module).map(
        ([name, codec]) => [`highwater.${space}.v1.${name}`, codec as StoredCodec<object>] as const,
      ),
    )
    .filter(([name]) => schema.lookup(name) instanceof protobuf.Type),
);
const codecOf = (name: string) => codecs.get(`highwater.${name}`) ?? expect.unreachable(name);
const anyEncoded = (name: string, overrides?: Overrides) =>
  anyMessage<object>(`highwater.${name}`, overrides).map((message) =>
    encodeStored(codecOf(name), message),
  );

describe('encodeStored', () => {
  it('round-trips every message over the whole range of each field', { tags: 'slow' }, async () => {
    for (const [name, codec] of codecs)
      await forAll(anyMessage<object>(name), (message) =>
        expect(codec.decode(encodeStored(codec, message)), name).toEqual(message),
      );
  });

  it('refuses every message that would not be read back', { tags: 'slow' }, async () => {
    const number = fc.constantFrom(1, 1, 1, 1, 1, 1, -1, 2 ** 32, 2 ** 53, Infinity, Number.NaN);
    const token = fc.constantFrom(1n, -1n, 2n ** 64n);
    const hostile = { uint32: number, uint64: number, int64: number, token, last_token: token };
    let refused = 0;
    for (const [name, codec] of codecs)
      await forAll(anyMessage<object>(name, hostile), (message) => {
        let bytes: Buffer;
        try {
          bytes = encodeStored(codec, message);
        } catch (error) {
          refused++;
          return expect(error).toMatchObject({ code: 'INVALID_REQUEST' });
        }
        return expect(codec.decode(bytes), name).toEqual(message);
      });
    expect(refused).toBeGreaterThan(100);
  });

  it('names the field that is out of range, and the limit of a list', () => {
    const run = queue.ShareRunValue.decode(Buffer.alloc(0));
    const store = (runs: queue.ShareRunValue[]) => () =>
      encodeStored(queue.ShareBlockValue, { runs });
    expect(store([run, { ...run, attempts: 2 ** 32 }])).toThrow('runs[1].attempts is 4294967296');
    expect(store(Array.from({ length: 257 }, () => run))).toThrow('at most 256');
  });
});

describe('a lone surrogate', () => {
  it.each([1, 100])('is written as valid UTF-8 in a text of length %i', (length) => {
    const bytes = encodeStored(metadata.QueueDeleted, { name: '\ud83d'.padStart(length) });
    expect(isUtf8(bytes)).toBe(true);
    expect(metadata.QueueDeleted.decode(bytes).name).toBe('\ufffd'.padStart(length));
  });

  it('is refused in the name of a principal', () => {
    expect(validateName('principal', 'a\ud83d')).toMatch('printable');
    expect(validateName('principal', 'a😀')).toBeUndefined();
  });
});

describe("a coordinator's record", () => {
  const version = fc.constant(1);
  const groups = { encode: encodeGroupRecord, decode: decodeGroupRecord };
  const transactions = { encode: encodeTransactionRecord, decode: decodeTransactionRecord };

  /** Checks that the coordinator keeps every field of the value, and finds the key again. */
  function expectRoundTrip(
    machine: Pick<StateMachine<unknown, unknown>, 'encode' | 'decode'>,
    key: Buffer,
    value: Buffer,
  ): void {
    const record = machine.decode(key, value) ?? expect.unreachable('the record is unreadable');
    const stored = machine.encode(record);
    expect(stored.value?.toString('hex') ?? '').toBe(value.toString('hex'));
    expect(machine.decode(stored.key, stored.value)).toEqual(record);
    const removal = machine.decode(stored.key, null);
    if (removal !== undefined)
      expect(machine.encode(removal)).toEqual({ key: stored.key, value: null });
  }

  it('round-trips in __groups, under exactly one kind of key', { tags: 'slow' }, () => {
    const kinds = Object.values(schema.lookupEnum('GroupRecordKind').values).map(
      group.GroupRecordKind.fromWire,
    );
    const values = anyEncoded('group.v1.GroupRecord', {
      version,
      assignor: fc.constantFrom('uniform', 'range'),
      phase: fc.constantFrom(...classicPhases),
    });
    return forAll(
      fc.tuple(anyMessage<group.GroupRecordKey>('GroupRecordKey'), values),
      ([fields, value]) => {
        const keys = kinds
          .map((kind) => encodeStored(group.GroupRecordKey, { ...fields, kind }))
          .filter((key) => decodeGroupRecord(key, value) !== undefined);
        expect(keys).toHaveLength(1);
        for (const key of keys) expectRoundTrip(groups, key, value);
      },
      80,
    );
  });

  it('round-trips in __transactions', () => {
    const kind = fc.constantFrom(...participantKinds);
    const values = anyEncoded('transaction.v1.StoredTransaction', { version, kind });
    return forAll(fc.tuple(anyText, values), ([id, value]) =>
      expectRoundTrip(transactions, Buffer.from(id), value),
    );
  });

  it.each([
    ['lock.v1.LockClaimValue', 'lock.v1.LockRecordKey', 'claim', lockMachine],
    ['lock.v1.LockCounterValue', 'lock.v1.LockRecordKey', 'counter', lockMachine],
    ['queue.v1.ShareHeadValue', 'queue.v1.QueueRecordKey', 'head', queueMachine],
    ['queue.v1.ShareBlockValue', 'queue.v1.QueueRecordKey', 'block', queueMachine],
  ])('round-trips with a %s', (value, key, kind, machine) =>
    forAll(fc.tuple(anyEncoded(key, { kind: fc.constant(kind) }), anyEncoded(value)), (record) =>
      expectRoundTrip(machine, ...record),
    ),
  );
});

it('metadata records round-trip in a change and in a snapshot', () =>
  forAll(few(anyMessage<metadata.MetadataRecord>('MetadataRecord')), (records) => {
    for (const encode of [encodeChange, encodeRecords])
      expect([...eachRecord(encode(records))]).toEqual(records);
  }));

it.each(['Catalog', 'PointRoot', 'LogRanges', 'MetadataCopy', 'ProgressCopy', 'LogCopy'])(
  "a backup's %s round-trips with lists of several sections",
  { tags: 'slow' },
  (name) => {
    const codec = codecOf(`backup.v1.${name}`);
    const pause = () => Promise.resolve();
    return forAll(
      fc.tuple(anyMessage<object>(name), fc.constantFrom(1, 250, 501)),
      async ([short, length]) => {
        const copy = Object.fromEntries(
          Object.entries(short).map(([field, value]: [string, unknown]) => [
            field,
            Array.isArray(value) ? Array.from({ length }, () => value as unknown[]).flat() : value,
          ]),
        );
        const bytes = Buffer.concat(await encodeCopy(codec, copy, pause));
        expect(await decodeCopy(codec, bytes, pause)).toEqual(copy);
      },
      10,
    );
  },
);
