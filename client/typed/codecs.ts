/** The codec interface of typed topics, and the built-in codecs, which apply Standard Schemas. */

import { isUtf8 } from 'node:buffer';
import {
  invalidRequest,
  preview,
  rejectUnknownOptions,
  validateChoice,
  validateOptions,
} from '../validation.ts';
import { checkJson, isPlainData, refusesDate, restoreDates } from './json-values.ts';
import { andThen } from './maybe-async.ts';
import { createEncoder, type TextEncoder, type TextFormat } from './schema-output.ts';
import { type Issue, schemaError, unexpectedValue } from './value-errors.ts';

/**
 * Converts keys or values to and from bytes. Both methods may be asynchronous, for example to fetch
 * a schema, and throw to reject their argument. If the record is not at fault, throw an error with
 * `retriable: true`, so that it is not taken for a `SCHEMA_MISMATCH`.
 */
export interface Codec<Input = unknown, Output = Input> {
  /** A string is written as UTF-8. Sends keep their order, whichever call finishes first. */
  encode(value: Input): Uint8Array | string | Promise<Uint8Array | string>;
  /** Returns the key or value that the application receives. */
  decode(bytes: Buffer): Output | Promise<Output>;
  /** Null bypasses the codec, and stands for an absent key or value. Set by `codecs.nullable`. */
  readonly isNullable?: boolean;
  /**
   * Whether `encode` takes the second argument of a `TextEncoder`. Other codecs do not get it, because
   * a function such as protobufjs's `encode` gives that argument a meaning of its own.
   * @internal
   */
  readonly isBuiltIn?: boolean;
}

/** A validator that implements [Standard Schema](https://standardschema.dev), version 1. */
export interface Schema<Input = unknown, Output = Input> {
  /** The members of the standard that the client uses. */
  readonly '~standard': {
    readonly version: 1;
    readonly validate: (value: unknown) => unknown;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** Describes a key or value. */
export type Format = Schema | Codec<never, unknown>;

/** The type that producers pass for a format. */
export type InputOf<F> = F extends Schema
  ? NonNullable<F['~standard']['types']>['input']
  : F extends { encode(value: infer Input): unknown }
    ? Input
    : never;

/** The type that consumers receive for a format. */
export type OutputOf<F> = F extends Schema
  ? NonNullable<F['~standard']['types']>['output']
  : F extends { decode(bytes: Buffer): infer Output }
    ? Awaited<Output>
    : never;

/** Options for `codecs.json` and `codecs.string`. */
export interface SchemaOptions {
  /**
   * Whether producers apply the schema too.
   * @defaultValue true
   */
  readonly validateOnSend?: boolean;
  /**
   * `output` stores what the schema produced, with its defaults and without the fields that it removed,
   * provided that reading it gives the same value. `input` always stores the value that you pass, as a
   * service that forwards unknown fields needs.
   * @defaultValue 'output', unless `validateOnSend` is false
   */
  readonly store?: 'input' | 'output';
}

interface Validation {
  readonly value?: unknown;
  readonly issues?: readonly Issue[];
}

/** The built-in codecs for {@link defineTopic}. */
export const codecs = {
  /** JSON. Without a schema, as in `codecs.json<Order>()`, the type is not checked at run time. */
  json<Input = unknown, Output = Input>(
    schema?: Schema<Input, Output>,
    options: SchemaOptions = {},
  ): Codec<Input, Output> {
    const encode = encoderFor(jsonFormat, schema, options, 'codecs.json');
    return {
      isBuiltIn: true,
      encode,
      decode: (bytes) => validateJson(schema, parseJson(parseText(bytes))),
    };
  },

  /** UTF-8 text, optionally checked by a schema. */
  string<Input extends string = string, Output = Input>(
    schema?: Schema<Input, Output>,
    options: SchemaOptions = {},
  ): Codec<NoInfer<Input>, NoInfer<Output>> {
    const encode = encoderFor(stringFormat, schema, options, 'codecs.string');
    return { isBuiltIn: true, encode, decode: (bytes) => validate(schema, parseText(bytes)) };
  },

  /** Bytes, unchanged. */
  bytes(): Codec<Uint8Array, Buffer> {
    return { encode: (value) => value, decode: (bytes) => bytes };
  },

  /** Also accepts null, for a tombstone or a record without a key. A schema implies JSON. */
  nullable<F extends Format>(format: F): Codec<InputOf<F> | null, OutputOf<F> | null> {
    const codec = toCodec(format, 'codecs.nullable');
    return {
      isNullable: true,
      isBuiltIn: true,
      encode: (value, onUnstable?: () => void) => encodeWith(codec, value, onUnstable),
      decode: (bytes) => codec.decode(bytes) as OutputOf<F>,
    };
  },
};

/** Checks for a schema first, because zod schemas have their own `encode` and `decode`. */
export function toCodec(format: Format, label: string): Codec {
  if (isSchema(format)) return codecs.json(format);
  if (typeof format?.encode === 'function' && typeof format.decode === 'function') return format;
  throw invalidRequest(
    `${label} ${preview(format)}: expected a Standard Schema, or a codec with encode and decode such as codecs.json()`,
  );
}

/**
 * Like `toCodec`, but writes string keys without JSON's quotes, so that they reach the same
 * partition as from an untyped producer.
 */
export function toKeyCodec(format: Format, label: string): Codec {
  if (!isSchema(format)) return toCodec(format, label);
  const keys = keyFormat(format);
  return {
    isBuiltIn: true,
    encode: createEncoder(keys, 'output'),
    decode: (bytes) => keys.read(parseText(bytes)),
  };
}

/** Encodes with any codec. See `TextEncoder` for `onUnstable`. */
export function encodeWith(
  codec: Codec,
  value: unknown,
  onUnstable: (() => void) | undefined,
): ReturnType<Codec['encode']> {
  if (codec.isBuiltIn !== true) return codec.encode(value);
  return (codec.encode as TextEncoder)(value, onUnstable);
}

function isSchema(format: unknown): format is Schema {
  return typeof (format as Partial<Schema> | undefined)?.['~standard']?.validate === 'function';
}

/** Validates a codec's arguments, and returns its `encode`. */
function encoderFor(
  formatOf: (schema: Schema | undefined) => TextFormat,
  schema: Schema | undefined,
  options: SchemaOptions,
  label: string,
): TextEncoder {
  if (schema !== undefined && !isSchema(schema))
    throw invalidRequest(`${label} ${preview(schema)}: expected a Standard Schema`);
  const { validateOnSend = true, store } = validateOptions(options, label);
  rejectUnknownOptions(options, { validateOnSend, store }, label);
  if (typeof validateOnSend !== 'boolean')
    throw invalidRequest(`validateOnSend ${preview(validateOnSend)}: expected true or false`);
  if (store !== undefined) validateChoice(store, ['input', 'output'], 'store');
  if (store === 'output' && !validateOnSend)
    throw invalidRequest(`${label}: store "output" needs the schema; remove validateOnSend: false`);
  const format = formatOf(schema);
  if (schema === undefined || !validateOnSend) return (value) => format.write(value);
  return createEncoder(format, store ?? 'output');
}

function jsonFormat(schema: Schema | undefined): TextFormat {
  const read = (text: string) => validateJson(schema, parseJson(text));
  return {
    read,
    write(value) {
      checkJson(value, schema !== undefined);
      return stringify(value);
    },
    accept(value) {
      const isSame = checkJson(value, schema !== undefined);
      const text = stringify(value);
      const readBack = () => andThen(read(text), (output) => ({ text, output }));
      if (schema === undefined) return readBack();
      return andThen(runSchema(schema, value), ({ value: output, issues }) => {
        if (issues) return readBack();
        if (isSame) return { text, output };
        // Consumers see another value, which must be valid too. Its output may lack a date, as after `catch`.
        return andThen(readBack(), (seen) => (isPlainData(output) ? { text, output } : seen));
      });
    },
  };
}

function stringFormat(schema: Schema | undefined): TextFormat {
  const read = (text: string) => validate(schema, text);
  const write = (value: unknown): string => {
    if (typeof value !== 'string') throw unexpectedValue('a string', value);
    return value;
  };
  return {
    read,
    write,
    accept(value) {
      const text = write(value);
      return andThen(read(text), (output) => ({ text, output }));
    },
  };
}

/** Strings are text, and other keys JSON. */
function keyFormat(schema: Schema): TextFormat {
  const [asText, asJson] = [stringFormat(schema), jsonFormat(schema)];
  const formatOf = (key: unknown) => (typeof key === 'string' ? asText : asJson);
  return {
    accept: (key) => formatOf(key).accept(key),
    write: (key) => formatOf(key).write(key),
    read: (text) =>
      andThen(runSchema(schema, text), (result) =>
        result.issues && isJson(text) ? asJson.read(text) : unwrap(result, text),
      ),
  };
}

function stringify(value: unknown): string {
  const text: string | undefined = JSON.stringify(value);
  if (text === undefined) throw unexpectedValue('a JSON value', value);
  return text;
}

function parseText(bytes: Buffer): string {
  const text = bytes.toString();
  if (text.includes('\ufffd') && !isUtf8(bytes)) throw unexpectedValue('UTF-8 text', bytes);
  return text;
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The parser's error quotes the text.
    throw unexpectedValue('JSON', text);
  }
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function runSchema(schema: Schema, input: unknown): Validation | Promise<Validation> {
  return schema['~standard'].validate(input) as Validation | Promise<Validation>;
}

function validate<Output>(
  schema: Schema<unknown, Output> | undefined,
  input: unknown,
): Output | Promise<Output> {
  if (schema === undefined) return input as Output;
  return andThen(runSchema(schema, input), (result) => unwrap(result, input) as Output);
}

/** Like `validate`, but restores the dates that the schema expects. It modifies `value`. */
function validateJson<Output>(
  schema: Schema<unknown, Output> | undefined,
  value: unknown,
  earlier?: readonly Issue[],
): Output | Promise<Output> {
  if (schema === undefined) return value as Output;
  return andThen(runSchema(schema, value), ({ value: output, issues }) => {
    if (!issues) return output as Output;
    if (earlier !== undefined && refusesDate(value, issues))
      throw schemaError(earlier, JSON.parse(JSON.stringify(value)));
    const parsed = { value };
    if (restoreDates(parsed, issues)) return validateJson(schema, parsed.value, issues);
    throw schemaError(issues, value);
  });
}

function unwrap({ value, issues }: Validation, input: unknown): unknown {
  if (!issues) return value;
  throw schemaError(issues, input);
}
