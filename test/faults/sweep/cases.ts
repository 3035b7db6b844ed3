/** The largest and the boundary values of an operation, derived from the shape of its request. */
import { limits } from '../../../proto/model/limits/limits.ts';
import type { SettingDefinition } from '../../../proto/model/settings/setting.ts';
import { BatchBuilder, type BatchSeal, unsequenced } from '../../../proto/records/batch-builder.ts';
import { gzipCodec } from '../../../proto/records/compression/gzip.ts';
import { type FieldAt, fieldsOf, type Operation } from './operations.ts';
import { type Change, type Growth, resize, type Values } from './requests.ts';

export interface Attempt {
  readonly label: string;
  readonly change?: Change;
  /** Overrides values of the state. */
  readonly values?: () => Values;
  /** Sent by a principal without any permission. */
  readonly isDenied?: boolean;
}

/** Attempts of falling size. They stop at the first that is accepted, which finds the limit. */
export type Case = readonly Attempt[];

const MiB = 1024 * 1024;
const nameLengths = [
  limits.maxRequestNameLength,
  limits.maxClientIdBytes,
  limits.maxTopicNameBytes,
];

export function fieldCases(operation: Operation, field: FieldAt, maxItems: number): Case[] {
  const { path, shape } = field;
  const replaced = (label: string, replace: (valid: unknown) => unknown): Attempt => ({
    label: `${path} = ${label}`,
    change: { path, replace },
  });
  const each = (values: readonly unknown[]) =>
    values.map((value) => [replaced(String(value), () => value)]);
  const strings = (lengths: readonly number[], filler: string) =>
    lengths.map((length) =>
      replaced(`${length} × ${JSON.stringify(filler)}`, (valid) => resize(valid, length, filler)),
    );
  switch (shape.kind) {
    case 'bool':
      return [[replaced('the opposite', (valid) => !valid)]];
    case 'number':
      return each(shape.boundaries);
    case 'uuid':
      return each(['00000000-0000-0000-0000-000000000000', 'ffffffff-ffff-4fff-bfff-ffffffffffff']);
    case 'name':
      return [
        ...each(['']),
        strings([32_767, ...nameLengths], 'x'),
        strings([255, 98], '€'),
        strings([21], '\0'),
      ];
    case 'text': {
      const longest = 'api' in operation.wire ? [32_767] : [15 * MiB, 32_768];
      return [...each(['']), strings([...longest, 4_096, 400], 'x'), strings([4_096], '€')];
    }
    case 'bytes':
      return [[0], [15 * MiB, 3_000_000, 1_000_000, 256]].map((sizes) =>
        sizes.map((size) => replaced(`${size} bytes`, () => Buffer.alloc(size, 1))),
      );
    case 'list':
      return listCases(field, Math.min(shape.max, operation.maxElements, maxItems));
    case 'struct':
      return shape.isOptional ? [[{ label: `${path} is present`, change: { path } }]] : [];
  }
}

function listCases({ path, shape }: FieldAt, max: number): Case[] {
  const grown = (label: string, growth: Growth): Attempt => ({
    label: `${path} has ${growth.count} ${label}`,
    change: { path, growth },
  });
  const falling = (label: string, growth: Omit<Growth, 'count'>): Case =>
    [max, ...[1_000, 32].filter((count) => count < max)].map((count) =>
      grown(label, { ...growth, count }),
    );
  const distinct = { count: max, isDistinct: true };
  const has = (kind: string) => fieldsOf(shape).some((field) => field.shape.kind === kind);
  const isInner = path.includes('[]');
  return [
    [grown('items', { count: 0 })],
    falling('equal items', {}),
    falling('distinct items', distinct),
    [{ ...grown('forbidden items', distinct), isDenied: true }],
    has('name') || isInner ? [grown('items with long names', { ...distinct, pads: 'name' })] : [],
    has('text') ? falling('items with long texts', { ...distinct, pads: 'text' }) : [],
    isInner
      ? [
          grown('items, many times', {
            count: Math.min(max, 1_000),
            isDistinct: true,
            isNested: true,
          }),
        ]
      : [],
  ].filter((attempts) => attempts.length > 0);
}

/** The fields in which either protocol sets a setting. */
export function setting(name: string, value: string): Values {
  return { 'set.key': name, 'set.value': value, 'configs.name': name, 'configs.value': value };
}

export function settingCases(definitions: readonly SettingDefinition[]): Case[] {
  return definitions.flatMap(({ name, type }) => {
    const attempt = (value: string): Attempt => ({
      label: `${name} = ${value.slice(0, 20)} (${value.length} characters)`,
      values: () => setting(name, value),
    });
    if (type.kind === 'integer')
      return [type.min, type.max].map((value) => [attempt(String(value))]);
    if (type.kind === 'choice') return type.values.map((value) => [attempt(value)]);
    const long = type.kind === 'text' ? ['0:1,'.repeat(8_191).concat('0:1'), '9'.repeat(249)] : [];
    return [[...long, '1', 'true'].map(attempt)];
  });
}

interface BatchContents extends Partial<BatchSeal> {
  readonly records?: number;
  readonly headers?: number;
  readonly value?: Buffer;
  readonly timestamp?: number;
}

/** The fields in which either protocol carries a record batch. */
export function batch(contents: BatchContents = {}): Values {
  const { records = 1, headers = 0, value = 'v', timestamp = Date.now(), ...seal } = contents;
  const builder = new BatchBuilder({ maxBytes: limits.maxDecompressedBytes });
  const headerList = Array.from({ length: headers }, () => ({ key: '', value: null }));
  for (let index = 0; index < records; index++)
    builder.append(timestamp, String(index % 1_000), value, headerList);
  const batches = builder.seal({ ...unsequenced, ...seal });
  return { batches, batchBytes: batches.length, 'partitionData.records': batches, records: null };
}

/** The schemas describe a batch only as bytes, so its boundaries are listed here. */
export function batchCases(): Case[] {
  const producer = { producerId: 2 ** 31, producerEpoch: 0, baseSequence: 0 };
  const contents: Record<string, () => BatchContents> = {
    'the largest producer ID': () => ({ ...producer, producerId: 2 ** 53 - 1 }),
    'the largest epoch': () => ({ ...producer, producerEpoch: limits.maxProducerEpoch }),
    'a sequence that wraps': () => ({
      ...producer,
      producerId: 2 ** 32,
      baseSequence: 2 ** 31 - 1,
      records: 2,
    }),
    'the smallest timestamp': () => ({ timestamp: 0 }),
    'the largest timestamp': () => ({ timestamp: 2 ** 53 - 1 }),
    'the most records': () => ({ records: 700_000 }),
    'a million headers': () => ({ headers: 1_000_000 }),
    'the largest value': () => ({ value: Buffer.alloc(limits.maxBatchBytes - 100) }),
    'the most compressed bytes': () => ({
      records: 1_001,
      value: Buffer.alloc(60_000, 'compressible'),
      codec: gzipCodec,
    }),
  };
  return Object.entries(contents).map(([label, create]) => [
    { label: `a batch with ${label}`, values: () => batch(create()) },
  ]);
}
