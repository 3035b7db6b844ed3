/** The process behind a `LoadGenerator`. */
import { connect } from '../../../client/connect.ts';
import type { GeneratorRequest, LoadConnection } from './generator.ts';
import { grpcLoadClient } from './grpc-client.ts';
import { kafkaLoadClient } from './kafka-client.ts';
import type { LoadClient } from './load-client.ts';
import { readLoad } from './read-load.ts';
import { serveWorker } from './worker.ts';
import { LoadWriter } from './write-load.ts';

let client: LoadClient | undefined;
let writer: LoadWriter | undefined;
let isFollowing = false;

async function openClient({ protocol, options }: LoadConnection): Promise<LoadClient> {
  return protocol === 'kafka' ? kafkaLoadClient(options) : grpcLoadClient(await connect(options));
}

serveWorker(async (request: GeneratorRequest) => {
  if (request.kind === 'read') isFollowing = request.load.isFollowing === true;
  if (request.kind === 'writes-ended') isFollowing = false;
  client ??= await openClient(request.connection);
  if (request.kind === 'write') return writer?.write(request.load);
  if (request.kind === 'read') return readLoad(client, request.load, () => isFollowing);
  if (request.kind === 'prepare') {
    await writer?.close();
    writer = await LoadWriter.open(client, request.spec);
  }
  return undefined;
});
