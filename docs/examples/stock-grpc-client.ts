/**
 * Uses Highwater without its client library: stock grpc-js loads the shipped .proto files, creates a
 * topic, produces records and fetches them. The same steps work in any language with gRPC.
 */
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, credentials } from '@grpc/grpc-js';
import { loadSync, type ServiceDefinition } from '@grpc/proto-loader';
import { startCluster } from 'highwater/testing';

// Only the response fields that this example reads.
interface Failure {
  retriable: boolean;
  maybeWritten: boolean;
  message: string;
}
interface ProduceResponse {
  partitions: [{ receipt?: { baseOffset: number; lastOffset: number }; failure?: Failure }];
}
interface FetchResponse {
  partitions: [{ nextOffset: number; records: { value: Buffer }[]; failure?: Failure }];
}

const packageRoot = dirname(createRequire(import.meta.url).resolve('highwater/package.json'));
const definitions = loadSync(
  ['highwater/v1/admin.proto', 'highwater/v1/produce.proto', 'highwater/v1/fetch.proto'],
  { includeDirs: [join(packageRoot, 'proto/schema')], longs: Number, defaults: true },
);

// Any broker of a cluster will do: it forwards plain-record calls to the leader.
await using cluster = await startCluster({ nodes: 1 });
const client = new Client(cluster.brokers[0] ?? '', credentials.createInsecure(), {
  'grpc.enable_http_proxy': 0,
});

await call('AdminService', 'CreateTopic', { name: 'orders', partitions: 1, replicationFactor: 1 });

const { baseOffset, lastOffset } = await produce(['book', 'lamp']);
console.log(`wrote offsets ${baseOffset} to ${lastOffset}`);

const { partitions } = await call<FetchResponse>('FetchService', 'FetchRecords', {
  partitions: [{ topic: 'orders', partition: 0, offset: baseOffset }],
});
const [fetched] = partitions;
if (fetched.failure) throw new Error(fetched.failure.message);
console.log(
  `fetched ${fetched.records.map(({ value }) => value.toString()).join(', ')}; next offset ${fetched.nextOffset}`,
);
client.close();

/** Sends plain records, which the broker encodes into a batch. */
async function produce(values: string[]) {
  const records = values.map((value) => ({ value: Buffer.from(value) }));
  for (let attempt = 1; ; attempt++) {
    const response = await call<ProduceResponse>('ProduceService', 'Produce', {
      acks: 'ACKS_ALL',
      partitions: [{ topic: 'orders', partition: 0, records }],
    });
    // Each partition succeeds or fails separately. A new topic may need a moment to get a leader.
    const [{ receipt, failure }] = response.partitions;
    if (receipt !== undefined) return receipt;
    if (attempt === 50 || failure?.retriable !== true || failure.maybeWritten)
      throw new Error(failure?.message);
    await sleep(100);
  }
}

function call<Response>(service: string, name: string, request: object): Promise<Response> {
  const method = (definitions[`highwater.v1.${service}`] as ServiceDefinition)[name];
  if (method === undefined) throw new Error(`unknown method ${service}.${name}`);
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(
      method.path,
      method.requestSerialize,
      method.responseDeserialize,
      request,
      { deadline: Date.now() + 30_000 },
      (error, response) => (error === null ? resolve(response as Response) : reject(error)),
    );
  });
}
