import { readdirSync, readFileSync } from 'node:fs';
import descriptor, {
  type IDescriptorProto,
  type IFileDescriptorProto,
} from 'protobufjs/ext/descriptor.js';
import { describe, expect, it } from 'vitest';
import { DescriptorIndex } from '../../../../proto/rpc/grpc/descriptor-index.ts';
import { standardProtoFiles } from '../../../../proto/rpc/grpc/reflection.ts';

const schema = new URL('../../../../proto/schema/', import.meta.url);
const index = new DescriptorIndex({
  files: [
    ...standardProtoFiles,
    ...readdirSync(new URL('highwater/v1', schema)).map((name) => `highwater/v1/${name}`),
  ],
  readText: (file) => readFileSync(new URL(file, schema), 'utf8'),
});

function findFile(symbol: string): IFileDescriptorProto {
  return descriptor.FileDescriptorProto.decode(
    index.findBySymbol(symbol) ?? Buffer.alloc(0),
  ).toJSON();
}

function findMessage(symbol: string): IDescriptorProto {
  const messages = findFile(symbol).messageType ?? [];
  const found = messages.find(({ name }) => symbol.endsWith(`.${name}`));
  if (found === undefined) throw new Error(`no message ${symbol}`);
  return found;
}

describe('DescriptorIndex', () => {
  it('describes a map as a repeated entry message named after the field', () => {
    const failure = findMessage('highwater.v1.Failure');
    expect(failure.field).toContainEqual({
      name: 'details',
      jsonName: 'details',
      number: 4,
      label: 'LABEL_REPEATED',
      type: 'TYPE_MESSAGE',
      typeName: '.highwater.v1.Failure.DetailsEntry',
    });
    expect(failure.nestedType).toMatchObject([
      {
        name: 'DetailsEntry',
        options: { mapEntry: true },
        field: [{ name: 'key' }, { name: 'value' }],
      },
    ]);
  });

  it('describes an optional field with proto3Optional and a synthetic oneof', () => {
    const read = findMessage('highwater.v1.PartitionWrite');
    expect(read.field).toContainEqual({
      name: 'expected_offset',
      jsonName: 'expectedOffset',
      number: 6,
      label: 'LABEL_OPTIONAL',
      type: 'TYPE_UINT64',
      oneofIndex: 0,
      proto3Optional: true,
    });
    const request = findMessage('grpc.reflection.v1.ServerReflectionRequest');
    expect(request.oneofDecl).toEqual([{ name: 'message_request' }]);
  });

  it('names files by import path and lists their dependencies and methods', () => {
    const file = findFile('highwater.v1.ProduceService.ProduceStream');
    expect(file).toMatchObject({
      name: 'highwater/v1/produce.proto',
      package: 'highwater.v1',
      syntax: 'proto3',
      dependency: ['highwater/v1/common.proto'],
    });
    expect(file.service?.[0]?.method).toContainEqual({
      name: 'ProduceStream',
      inputType: '.highwater.v1.ProduceRequest',
      outputType: '.highwater.v1.ProduceResponse',
      clientStreaming: true,
      serverStreaming: true,
    });
    expect(index.findByName('highwater/v1/common.proto')).toBeDefined();
  });
});
