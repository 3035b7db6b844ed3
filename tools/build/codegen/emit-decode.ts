/**
 * Emits the decoder of a message. Fields are matched by their full tag, so a field with an
 * unexpected wire type is skipped as unknown.
 */
import { Enum, type Field, MapField, Type } from 'protobufjs';
import {
  camelCase,
  canBeAbsent,
  elementType,
  isPackable,
  isVarint64,
  type MessageLayout,
  parseAnnotations,
  scalarType,
  wireType,
} from './type-mapping.ts';

const otherInt64Types = new Set(['sint64', 'fixed64', 'sfixed64']);

/** The `read` and `decode` members of a codec. */
export function emitDecode(layout: MessageLayout): string {
  const { name, plain, unions } = layout;
  const variables = [
    ...plain.map(
      (field) =>
        `    let ${camelCase(field.name)}_: ${variableType(field)} = ${initialValue(field)};`,
    ),
    ...unions.map(
      (union) => `    let ${camelCase(union.name)}_: ${name}['${camelCase(union.name)}'];`,
    ),
  ].map((line) =>
    line.replace(
      'let ',
      /: (Map<|[^=]*\[\] = \[\];)/.test(line) && !line.includes('readonly Uint8Array[]')
        ? 'const '
        : 'let ',
    ),
  );
  const cases = [
    ...plain.map((field) => decodeField(field)),
    ...unions.flatMap((union) =>
      union.fieldsArray.map(
        (field) =>
          `        case ${fieldTag(field)}: ${camelCase(union.name)}_ = { kind: '${camelCase(field.name)}', value: ${readValue(field)} }; break;`,
      ),
    ),
  ];
  const results = [...plain.map((field) => field.name), ...unions.map((union) => union.name)].map(
    (field) => `${camelCase(field)}: ${camelCase(field)}_`,
  );
  return [
    `  read(reader: Reader, end: number): ${name} {`,
    ...variables,
    '    while (reader.pos < end) {',
    '      const tag = reader.tag();',
    '      switch (tag) {',
    ...cases,
    '        default: reader.skipType(tag & 7, 0, tag >>> 3);',
    '      }',
    '    }',
    '    checkEnd(reader, end);',
    `    return { ${results.join(', ')} };`,
    '  },',
    `  decode(bytes: Uint8Array): ${name} {`,
    `    return decodeMessage('${name}', bytes, (reader) => ${name}.read(reader, reader.len));`,
    '  },',
  ].join('\n');
}

function variableType(field: Field): string {
  if (field instanceof MapField) return `Map<${scalarType(field.keyType)}, ${elementType(field)}>`;
  if (field.repeated) return `${elementType(field)}[]`;
  if (parseAnnotations(field).isParts) return 'readonly Uint8Array[]';
  return canBeAbsent(field) ? `${elementType(field)} | undefined` : elementType(field);
}

function initialValue(field: Field): string {
  if (field instanceof MapField) return 'new Map()';
  if (field.repeated || parseAnnotations(field).isParts) return '[]';
  if (canBeAbsent(field)) return 'undefined';
  if (field.resolvedType instanceof Enum) return `'unspecified'`;
  if (field.type === 'bool') return 'false';
  if (field.type === 'string')
    return parseAnnotations(field).brand === undefined ? `''` : `'' as ${elementType(field)}`;
  if (field.type === 'bytes') return 'noBytes';
  if (parseAnnotations(field).isBigint) return '0n';
  return parseAnnotations(field).brand === undefined ? '0' : `0 as ${elementType(field)}`;
}

function decodeField(field: Field): string {
  const variable = `${camelCase(field.name)}_`;
  const max = parseAnnotations(field).max;
  const check = (count: string) =>
    `checkListLimit(${count}, '${field.name}'${max === undefined ? '' : `, ${max}`})`;
  if (field instanceof MapField) return decodeMap(field, field.keyType, check(`${variable}.size`));
  if (field.repeated) {
    const push = `${check(`${variable}.length`)}; ${variable}.push(${readValue(field)});`;
    if (!isPackable(field)) return `        case ${fieldTag(field)}: ${push} break;`;
    return [
      `        case ${((field.id << 3) | 2) >>> 0}: { const stop = beginPacked(reader); while (reader.pos < stop) { ${push} } checkEnd(reader, stop); break; }`,
      `        case ${fieldTag(field)}: ${push} break;`,
    ].join('\n');
  }
  if (parseAnnotations(field).isParts)
    return `        case ${fieldTag(field)}: ${variable} = readParts(reader); break;`;
  return `        case ${fieldTag(field)}: ${variable} = ${readValue(field)}; break;`;
}

/** A map entry is a message with the key in field 1 and the value in field 2. Both are optional. */
function decodeMap(field: Field, keyType: string, check: string): string {
  const variable = `${camelCase(field.name)}_`;
  const defaultKey = keyType === 'string' ? `''` : '0';
  const readKey = keyType === 'string' ? readName(field) : `reader.${keyType}()`;
  const defaultValue =
    field.resolvedType === null
      ? initialScalar(field)
      : `${field.resolvedType.name}.read(reader, reader.pos)`;
  return [
    `        case ${fieldTag(field)}: {`,
    `          ${check}; const stop = beginNested(reader); let key: ${scalarType(keyType)} = ${defaultKey}; let value: ${elementType(field)} | undefined;`,
    '          while (reader.pos < stop) {',
    '            const inner = reader.tag();',
    `            if (inner === ${(1 << 3) | wireType(keyType)}) key = countValue(${readKey});`,
    `            else if (inner === ${(2 << 3) | valueWireType(field)}) value = ${readValue(field)};`,
    '            else reader.skipType(inner & 7, 0, inner >>> 3);',
    '          }',
    `          checkEnd(reader, stop); ${variable}.set(key, value ?? ${defaultValue}); break;`,
    '        }',
  ].join('\n');
}

/** The tag that precedes one value of the field, or one entry of a map. */
function fieldTag(field: Field): number {
  const wire = field instanceof MapField ? wireType('bytes') : valueWireType(field);
  return ((field.id << 3) | wire) >>> 0;
}

function valueWireType(field: Field): number {
  return field.resolvedType instanceof Enum ? 0 : wireType(field.type);
}

function initialScalar(field: Field): string {
  if (field.type === 'string') return `''`;
  if (field.type === 'bool') return 'false';
  return field.type === 'bytes' ? 'noBytes' : '0';
}

function readValue(field: Field): string {
  if (field.resolvedType instanceof Type)
    return `${field.resolvedType.name}.read(reader, beginNested(reader))`;
  const takesMemory = field.repeated || field.type === 'string' || field.type === 'bytes';
  return takesMemory ? `countValue(${readScalar(field)})` : readScalar(field);
}

function readScalar(field: Field): string {
  if (field.resolvedType instanceof Enum)
    return `${field.resolvedType.name}.fromWire(reader.int32())`;
  if (parseAnnotations(field).isBigint) return 'readBigint(reader)';
  let read = `reader.${field.type}()`;
  const isText = parseAnnotations(field).isText || field instanceof MapField;
  if (field.type === 'string' && !isText) read = readName(field);
  if (isVarint64(field.type)) read = `readVarint64(reader, '${field.type}', '${field.name}')`;
  if (otherInt64Types.has(field.type)) read = `toSafeInteger(${read}, '${field.name}')`;
  if (field.type === 'bytes') read = `asBuffer(${read})`;
  const brand = parseAnnotations(field).brand;
  return brand === undefined ? read : `applyBrand(make${brand}, ${read}, '${field.name}')`;
}

/** Only the messages of the public package can be part of a client's request. */
function readName(field: Field): string {
  const isPublic = field.fullName.startsWith('.highwater.v1.');
  return isPublic ? `readName(reader, '${field.name}')` : 'reader.string()';
}
