/**
 * Builds the FileDescriptorProtos that reflection serves.
 *
 * They follow protoc's conventions, which the descriptors of `@grpc/proto-loader` do not for maps
 * and optional fields. Go clients such as grpcurl reject a whole file over one such difference.
 */
import { createRequire } from 'node:module';
import protobuf from 'protobufjs';
import type descriptor from 'protobufjs/ext/descriptor.js';

/** The .proto files of the public contract. */
export interface SchemaFiles {
  /** Import paths, e.g. `highwater/v1/produce.proto`. */
  readonly files: readonly string[];
  /** Reads any file below proto/schema, including imports and the standard services. */
  readText(file: string): string;
}

interface ParsedFile {
  readonly name: string;
  readonly package: string;
  readonly imports: readonly string[];
  /** The top-level declarations. */
  readonly declared: readonly protobuf.ReflectionObject[];
}

/** Encoded descriptors of a schema's files and their imports, by file name and by symbol. */
export class DescriptorIndex {
  readonly #files = new Map<string, Buffer>();
  readonly #fileBySymbol = new Map<string, string>();

  constructor(schema: SchemaFiles) {
    const root = new protobuf.Root();
    const parsed: ParsedFile[] = [];
    const names = new Set(schema.files);
    for (const name of names) {
      const file = parse(name, schema.readText(name), root);
      parsed.push(file);
      for (const imported of file.imports) names.add(imported);
    }
    root.resolveAll();
    for (const file of parsed) {
      this.#files.set(file.name, encodeFile(file));
      for (const { fullName } of file.declared.flatMap(withNested))
        this.#fileBySymbol.set(fullName.slice(1), file.name);
    }
  }

  findByName(name: string): Buffer | undefined {
    return this.#files.get(name);
  }

  /** Finds the file that declares a fully qualified service, method, message or enum. */
  findBySymbol(symbol: string): Buffer | undefined {
    return this.findByName(this.#fileBySymbol.get(symbol) ?? '');
  }
}

/** Parses a file into `root`. Declarations that have no file name yet belong to this file. */
function parse(name: string, text: string, root: protobuf.Root): ParsedFile {
  const { package: scope = '', imports = [] } = protobuf.parse(text, root, { keepCase: true });
  const namespace = root.lookup(scope);
  const all = namespace instanceof protobuf.Namespace ? namespace.nestedArray : [];
  const declared = all.filter(({ filename }) => filename === null);
  for (const declaration of declared) declaration.filename = name;
  return { name, package: scope, imports, declared };
}

/** Returns a declaration and all declarations nested in it. */
function withNested(declaration: protobuf.ReflectionObject): protobuf.ReflectionObject[] {
  const inner = declaration instanceof protobuf.Namespace ? declaration.nestedArray : [];
  const methods = declaration instanceof protobuf.Service ? declaration.methodsArray : [];
  return [declaration, ...inner.flatMap(withNested), ...methods];
}

function encodeFile({ name, package: packageName, imports, declared }: ParsedFile): Buffer {
  // Loaded on demand to keep it out of node start-up.
  const { FileDescriptorProto } = createRequire(import.meta.url)(
    'protobufjs/ext/descriptor.js',
  ) as typeof descriptor;
  const file = FileDescriptorProto.fromObject({
    name,
    package: packageName,
    dependency: imports,
    messageType: declared.filter((item) => item instanceof protobuf.Type).map(describeMessage),
    enumType: declared.filter((item) => item instanceof protobuf.Enum).map(describeEnum),
    service: declared.filter((item) => item instanceof protobuf.Service).map(describeService),
    syntax: 'proto3',
  });
  return Buffer.from(FileDescriptorProto.encode(file).finish());
}

function describeMessage(type: protobuf.Type): object {
  const fields: protobuf.FieldBase[] = type.fieldsArray;
  // The synthetic oneofs of optional fields must come last.
  const oneofs = type.oneofsArray.toSorted(
    (a, b) => Number(a.isProto3Optional) - Number(b.isProto3Optional),
  );
  return {
    name: type.name,
    field: fields.map((field) => describeField(field, oneofs)),
    nestedType: [
      ...fields.filter((field) => field instanceof protobuf.MapField).map(describeMapEntry),
      ...type.nestedArray.filter((item) => item instanceof protobuf.Type).map(describeMessage),
    ],
    enumType: type.nestedArray.filter((item) => item instanceof protobuf.Enum).map(describeEnum),
    oneofDecl: oneofs.map(({ name }) => ({ name })),
  };
}

function describeField(field: protobuf.FieldBase, oneofs: readonly protobuf.OneOf[]): object {
  const { name, partOf } = field;
  const type = field.map
    ? { type: 'TYPE_MESSAGE', typeName: `${field.parent?.fullName}.${entryName(name)}` }
    : describeType(field);
  return {
    name,
    jsonName: jsonName(name),
    number: field.id,
    label: field.repeated || field.map ? 'LABEL_REPEATED' : 'LABEL_OPTIONAL',
    ...type,
    ...(partOf !== null && { oneofIndex: oneofs.indexOf(partOf) }),
    ...(partOf?.isProto3Optional === true && { proto3Optional: true }),
  };
}

/** `map<K, V> details` is shorthand for a repeated nested message named `DetailsEntry`. */
function describeMapEntry(field: protobuf.MapField): object {
  const label = 'LABEL_OPTIONAL';
  const keyType = describeType({ type: field.keyType, resolvedType: null });
  return {
    name: entryName(field.name),
    field: [
      { name: 'key', jsonName: 'key', number: 1, label, ...keyType },
      { name: 'value', jsonName: 'value', number: 2, label, ...describeType(field) },
    ],
    options: { mapEntry: true },
  };
}

function describeType({
  type,
  resolvedType,
}: Pick<protobuf.Field, 'type' | 'resolvedType'>): object {
  if (resolvedType === null) return { type: `TYPE_${type.toUpperCase()}` };
  const isEnum = resolvedType instanceof protobuf.Enum;
  return { type: isEnum ? 'TYPE_ENUM' : 'TYPE_MESSAGE', typeName: resolvedType.fullName };
}

function describeEnum(type: protobuf.Enum): object {
  return {
    name: type.name,
    value: Object.entries(type.values).map(([name, number]) => ({ name, number })),
  };
}

function describeService({ name, methodsArray }: protobuf.Service): object {
  return {
    name,
    method: methodsArray.map((method) => ({
      name: method.name,
      inputType: method.resolvedRequestType?.fullName,
      outputType: method.resolvedResponseType?.fullName,
      clientStreaming: method.requestStream,
      serverStreaming: method.responseStream,
    })),
  };
}

/** `maybe_written` → `MaybeWrittenEntry`. */
function entryName(name: string): string {
  const camel = jsonName(name);
  return `${camel.slice(0, 1).toUpperCase()}${camel.slice(1)}Entry`;
}

function jsonName(name: string): string {
  return name.replaceAll(/_+(.?)/g, (_all, next: string) => next.toUpperCase());
}
