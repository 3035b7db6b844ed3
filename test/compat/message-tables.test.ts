/** Compares Highwater's Kafka message tables with the specifications in Apache Kafka's client jar. */
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { type FieldSpec, type Fields, zeroUuid } from '../../proto/kafka/schema.ts';
import { fieldsIn, kafkaApis, versionsOf } from '../support/kafka-apis.ts';
import { Java, runCommand, skipWithout } from './toolchains.ts';

interface OfficialField {
  readonly name: string;
  readonly type: string;
  readonly versions: string;
  readonly nullableVersions?: string;
  readonly default?: string | number | boolean;
  readonly tag?: number;
  readonly fields?: readonly OfficialField[];
}

interface OfficialMessage {
  readonly apiKey: number;
  readonly validVersions: string;
  readonly flexibleVersions: string;
  readonly fields: readonly OfficialField[];
  readonly commonStructs?: readonly OfficialField[];
}

/** A range is written as `3`, `3-7`, `3+` or `none`. */
function isInRange(version: number, range = 'none'): boolean {
  const [min, max = min] = range.replace('+', '-Infinity').split('-');
  return Number(min) <= version && version <= Number(max);
}

function describeTable(fields: Fields, version: number): unknown[] {
  const typeOf = ({ type }: FieldSpec): unknown => {
    if (type.kind === 'array') return [typeOf(type.element)];
    return type.kind === 'struct' ? describeTable(type.fields, version) : type.kind;
  };
  return fieldsIn(fields, version).map(([name, spec]) => ({
    name: name.toLowerCase(),
    type: typeOf(spec),
    tag: spec.tag,
    isNullable: version >= spec.nullableFrom,
    default:
      typeof spec.defaultValue === 'object' || spec.defaultValue === zeroUuid
        ? 0
        : Number(spec.defaultValue),
  }));
}

function describeOfficial(
  message: OfficialMessage,
  version: number,
  fields = message.fields,
): unknown[] {
  const typeOf = (field: OfficialField, type: string): unknown => {
    if (type.startsWith('[]')) return [typeOf(field, type.slice(2))];
    const nested = field.fields ?? message.commonStructs?.find(({ name }) => name === type)?.fields;
    return nested === undefined ? type : describeOfficial(message, version, nested);
  };
  return fields
    .filter(({ versions }) => isInRange(version, versions))
    .map((field) => ({
      // The tables leave out the later versions of AddPartitionsToTxn, and with them this prefix.
      name: field.name.replace('V3AndBelow', '').toLowerCase(),
      type: typeOf(field, field.type),
      tag: field.tag,
      isNullable: field.type !== 'records' && isInRange(version, field.nullableVersions),
      default:
        field.default === 'true'
          ? 1
          : Math.min(Number(field.default) || 0, Number.MAX_SAFE_INTEGER),
    }));
}

it("the Kafka message tables match Apache Kafka's in every version", async (context) => {
  skipWithout(context, 'javac', 'mvn');
  const { jars } = await Java.install();
  const jar = (await readdir(jars)).find((name) => name.startsWith('kafka-clients-')) ?? '';
  const folder = await mkdtemp(join(tmpdir(), 'highwater-messages-'));
  context.onTestFinished(() => rm(folder, { recursive: true }));
  await runCommand('jar', ['xf', join(jars, jar), 'common/message'], folder);

  for (const api of kafkaApis)
    for (const [kind, table] of Object.entries({ Request: api.request, Response: api.response })) {
      const text = await readFile(join(folder, `common/message/${api.name}${kind}.json`), 'utf8');
      const message = JSON.parse(text.replaceAll(/^\s*\/\/.*$/gm, '')) as OfficialMessage;
      expect(api.key).toBe(message.apiKey);
      expect(api.flexibleFrom ?? Number.NaN).toBe(Number.parseInt(message.flexibleVersions, 10));
      expect(isInRange(api.versions[1], message.validVersions)).toBe(true);
      for (const version of versionsOf(api))
        expect(describeTable(table, version), `${api.name}${kind} v${version}`).toEqual(
          describeOfficial(message, version),
        );
    }
});
