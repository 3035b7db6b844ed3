/** gRPC server reflection, which lets tools such as grpcurl work without the .proto files. */
import { status } from '@grpc/grpc-js';
import type { StreamMethod } from '../../runtime/rpc.ts';
import type { HandlerTable } from '../call-acceptor.ts';
import { DescriptorIndex, type SchemaFiles } from './descriptor-index.ts';
import { healthProtoFile } from './health.ts';
import { standardMethod } from './standard-methods.ts';

/** The supported fields of ServerReflectionRequest. At most one of the optional ones is set. */
interface ReflectionRequest {
  readonly host: string;
  readonly listServices?: string;
  readonly fileByFilename?: string;
  readonly fileContainingSymbol?: string;
}

type ReflectionResult =
  | { readonly listServicesResponse: { service: { name: string }[] } }
  | { readonly fileDescriptorResponse: { fileDescriptorProto: Buffer[] } }
  | { readonly errorResponse: { errorCode: status; errorMessage: string } };

type ReflectionResponse = ReflectionResult & {
  readonly validHost: string;
  readonly originalRequest: ReflectionRequest;
};

const versions = ['v1', 'v1alpha'];
const protoFile = (version: string): string => `grpc/reflection/${version}/reflection.proto`;

/** Reflection must describe every service that it lists, including the standard ones. */
export const standardProtoFiles = [healthProtoFile, ...versions.map(protoFile)];

/** Registers both versions of the service. The schema is parsed on the first request. */
export function addReflection(handlers: HandlerTable, schema: SchemaFiles): void {
  let index: DescriptorIndex | undefined;
  for (const version of versions) {
    const service = `grpc.reflection.${version}.ServerReflection`;
    const method: StreamMethod<ReflectionRequest, ReflectionResponse> = {
      kind: 'stream',
      ...standardMethod(protoFile(version), service, 'ServerReflectionInfo'),
    };
    handlers.stream(method, (stream) => ({
      onMessage: (request) => {
        index ??= new DescriptorIndex({
          ...schema,
          files: [...standardProtoFiles, ...schema.files],
        });
        const result = lookUp(request, index, handlers);
        const hasCapacity = stream.send({
          validHost: request.host,
          originalRequest: request,
          ...result,
        });
        // Each response echoes its request, so stop reading from a client that does not read.
        if (!hasCapacity) stream.pause();
      },
      onDrain: () => stream.resume(),
      onClose() {},
    }));
  }
}

function lookUp(
  request: ReflectionRequest,
  index: DescriptorIndex,
  handlers: HandlerTable,
): ReflectionResult {
  const { listServices, fileByFilename: file, fileContainingSymbol: symbol } = request;
  if (listServices !== undefined) {
    const names = handlers.services().sort();
    return { listServicesResponse: { service: names.map((name) => ({ name })) } };
  }
  if (file !== undefined) return fileResult(index.findByName(file), `file not found: ${file}`);
  if (symbol !== undefined)
    return fileResult(index.findBySymbol(symbol), `symbol not found: ${symbol}`);
  return {
    errorResponse: { errorCode: status.UNIMPLEMENTED, errorMessage: 'proto3 has no extensions' },
  };
}

function fileResult(descriptor: Buffer | undefined, errorMessage: string): ReflectionResult {
  return descriptor === undefined
    ? { errorResponse: { errorCode: status.NOT_FOUND, errorMessage } }
    : { fileDescriptorResponse: { fileDescriptorProto: [descriptor] } };
}
