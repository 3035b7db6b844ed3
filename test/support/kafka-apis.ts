/** Every Kafka API that has a table, and sample messages derived from the tables. */
import * as admin from '../../proto/kafka/messages/admin.ts';
import * as connection from '../../proto/kafka/messages/connection.ts';
import * as groups from '../../proto/kafka/messages/groups.ts';
import * as records from '../../proto/kafka/messages/records.ts';
import * as security from '../../proto/kafka/messages/security.ts';
import * as shareGroups from '../../proto/kafka/messages/share-groups.ts';
import * as transactions from '../../proto/kafka/messages/transactions.ts';
import { type FieldSpec, type Fields, type KafkaApi, zeroUuid } from '../../proto/kafka/schema.ts';
import { BatchBuilder } from '../../proto/records/batch-builder.ts';

export const kafkaApis: readonly KafkaApi[] = [
  ...Object.values(admin),
  ...Object.values(connection),
  ...Object.values(groups),
  ...Object.values(records),
  ...Object.values(security),
  ...Object.values(shareGroups),
  ...Object.values(transactions),
];

export function versionsOf({ versions: [min, max] }: KafkaApi): number[] {
  return Array.from({ length: max - min + 1 }, (_, index) => min + index);
}

export function fieldsIn(fields: Fields, version: number): [name: string, spec: FieldSpec][] {
  return Object.entries(fields).flatMap(([name, { spec }]) =>
    spec.minVersion <= version && version <= spec.maxVersion ? [[name, spec]] : [],
  );
}

const samples = {
  bool: true,
  int8: -8,
  int16: 1600,
  uint16: 60_000,
  int32: -320_000,
  int64: 2 ** 40 + 2 ** 31,
  float64: 0.5,
  uuid: '01234567-89ab-cdef-0123-456789abcdef',
  string: 'größe',
  bytes: Buffer.from('bytes'),
  records: Buffer.from('records'),
};

type PickValue = (kind: keyof typeof samples, name: string) => unknown;

/** Picks extreme values, mixed with enough valid ones to get past a handler's first checks. */
export function absurdValues(
  random: { below(bound: number): number },
  valid: { readonly topic: string; readonly topicId?: string },
): PickValue {
  const batch = new BatchBuilder({ maxBytes: 100 });
  batch.append(1, null, null, []);
  const values = {
    bool: [true, false],
    int8: [0, 1, 2, 4, -1, 127],
    int16: [1, -1, -2, 32_767],
    uint16: [0, 65_535],
    int32: [0, 0, 1, -1, 10_000, -(2 ** 31), 2 ** 31 - 1],
    int64: [0, -1, -2, -100, Number.MAX_SAFE_INTEGER],
    float64: [1, -1, Number.NaN],
    uuid: [valid.topicId ?? zeroUuid, zeroUuid, 'ffffffff-ffff-ffff-ffff-ffffffffffff'],
    string: [valid.topic, valid.topic, '', '1', '__proto__', '\0(', 'x'.repeat(32_767)],
    bytes: [Buffer.alloc(0), Buffer.alloc(9, 0xff)],
    records: [Buffer.alloc(0), Buffer.alloc(99, 0xff), batch.seal()],
  };
  return (kind, name) =>
    name.endsWith('TimeoutMs') ? 6_000 : values[kind][random.below(values[kind].length)];
}

/** A message in which every field of the version is set, and every list has two elements. */
export function sampleMessage(
  fields: Fields,
  version: number,
  pick: PickValue = (kind) => samples[kind],
): Record<string, unknown> {
  const sample = (name: string, { type }: FieldSpec): unknown => {
    if (type.kind === 'array') return [sample(name, type.element), sample(name, type.element)];
    return type.kind === 'struct'
      ? sampleMessage(type.fields, version, pick)
      : pick(type.kind, name);
  };
  return Object.fromEntries(
    fieldsIn(fields, version).map(([name, spec]) => [name, sample(name, spec)]),
  );
}
