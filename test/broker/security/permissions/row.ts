/** One row of the permission table, and a constructor for each protocol. */

import type { Encodable, KafkaApi } from '../../../../proto/kafka/schema.ts';
import { type PartitionNumber, partitionNumber } from '../../../../proto/model/ids.ts';
import type { StreamMethod, UnaryMethod } from '../../../../proto/runtime/rpc.ts';
import type { Caller, SecuredNode } from '../secured-node.ts';

export interface Row {
  /** A gRPC path, the name of a Kafka API, or an HTTP path. */
  readonly operation: string;
  /** The rights that are both necessary and sufficient, such as `write topic orders`. */
  readonly needs: readonly string[];
  /** For a listing that is filtered instead of denied: the text that it has only with those rights. */
  readonly shows?: string;
  /** Served without authentication. */
  readonly isPublic?: boolean;
  /** Resolves to the first response, or rejects. */
  send(node: SecuredNode, caller: Caller): Promise<unknown>;
}

/** Fields that `fields` omits have their protobuf defaults. */
export function grpc<Request, Response>(
  method: UnaryMethod<Request, Response> | StreamMethod<Request, Response>,
  fields: NoInfer<Partial<Request>>,
  ...needs: string[]
): Row {
  const request = { ...method.request.decode(Buffer.alloc(0)), ...fields };
  return {
    operation: method.path,
    needs,
    send({ channels }, caller) {
      if (method.kind === 'unary')
        return channels[caller].unary(method, request, { timeoutMs: 10_000 });
      return new Promise((resolve, reject) => {
        const onMessage = (response: Response): void => {
          resolve(response);
          stream.cancel();
        };
        const stream = channels[caller].stream(method, { onMessage, onClose: reject });
        stream.send(request);
      });
    },
  };
}

export function kafka<Api extends KafkaApi>(
  api: Api,
  version: number,
  request: Encodable<Api['request']>,
  ...needs: string[]
): Row {
  return {
    operation: api.name,
    needs,
    async send(node, caller) {
      using client = await node.connectKafka(caller);
      return await client.send(api, version, request);
    },
  };
}

/** Every protected route needs the right to describe the cluster. An action posts the query as its form. */
export function http(url: string, ...needs: string[]): Row {
  const [path = '', body = ''] = url.split('?');
  return {
    operation: path,
    needs: ['describe cluster', ...needs],
    async send(node, caller) {
      const response = await node.fetch(
        caller,
        url,
        path.startsWith('/api/actions/') ? { method: 'POST', body } : {},
      );
      if (response.status === 401) return 'UNAUTHENTICATED';
      let text = response.status === 403 ? 'PERMISSION_DENIED ' : '';
      for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
        text += chunk;
        // The live feed never ends. It has sent all topics by its first events.
        if (text.includes('"events":[{')) break;
      }
      // The console's client reports this if it learns of a revocation in the middle of an operation.
      return text.includes('access to it was revoked') ? `REVOKED ${text}` : text;
    },
  };
}

export function listing(shows: string, row: Row): Row {
  return { ...row, shows };
}

export function open(row: Row): Row {
  return { ...row, needs: [], isPublic: true };
}

/** Sends a request to each coordinator of one kind. Partitions beyond the last one just fail. */
export function everyCoordinator(rowFor: (partition: PartitionNumber) => Row): Row {
  const others = Array.from({ length: 15 }, (_, index) => rowFor(partitionNumber(index + 1)));
  const first = rowFor(partitionNumber(0));
  return {
    ...first,
    send: async (node, caller) => [
      await first.send(node, caller),
      await Promise.allSettled(others.map((row) => row.send(node, caller))),
    ],
  };
}
