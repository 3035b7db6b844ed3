/**
 * Codecs for the standard gRPC services (health and reflection), built by `@grpc/proto-loader` from
 * the files in proto/schema/grpc. Loading that library takes tens of milliseconds, so it is
 * deferred from start-up to the first message.
 */
import { createRequire } from 'node:module';
import type * as ProtoLoader from '@grpc/proto-loader';
import { invariant } from '../../model/invariant.ts';
import { limits } from '../../model/limits/limits.ts';
import { decodeMessage } from '../../protobuf/codec-runtime.ts';
import { packagePath } from '../../runtime/node/package-files.ts';
import type { UnaryMethod } from '../../runtime/rpc.ts';

/**
 * These decoders cannot count values as the generated ones do. Each value takes at least two bytes,
 * so a size limit gives the same protection.
 */
const maxMessageBytes = 2 * limits.maxMessageValues;

/** Returns the path and codecs of a method. `file` is relative to proto/schema. */
export function standardMethod<Request extends object, Response extends object>(
  file: string,
  service: string,
  name: string,
): Omit<UnaryMethod<Request, Response>, 'kind'> {
  const path = `/${service}/${name}`;
  let method: ProtoLoader.MethodDefinition<object, object> | undefined;
  const load = () => (method ??= loadMethod(file, service, name));
  return {
    path,
    request: {
      encode: (request) => [load().requestSerialize(request)],
      decode: (bytes) => decode(load().requestDeserialize, bytes, path) as Request,
    },
    response: {
      encode: (response) => [load().responseSerialize(response)],
      decode: (bytes) => decode(load().responseDeserialize, bytes, path) as Response,
    },
  };
}

function loadMethod(
  file: string,
  service: string,
  name: string,
): ProtoLoader.MethodDefinition<object, object> {
  const loader = createRequire(import.meta.url)('@grpc/proto-loader') as typeof ProtoLoader;
  const definitions = loader.loadSync(packagePath(`proto/schema/${file}`), { defaults: true });
  const method = (definitions[service] as ProtoLoader.ServiceDefinition | undefined)?.[name];
  invariant(method !== undefined, `${file} declares ${service}.${name}`);
  return method;
}

function decode(deserialize: (bytes: Buffer) => object, bytes: Buffer, path: string): object {
  return decodeMessage(`a message of ${path}`, bytes, () => {
    if (bytes.length > maxMessageBytes)
      throw new RangeError(
        `the request has ${bytes.length} bytes; the limit is ${maxMessageBytes} bytes`,
      );
    return deserialize(bytes);
  });
}
