/** The bare pipeline's producer: streams pre-built batches over grpc-js, up to `inFlightBytes`. */
import type { ClientDuplexStream } from '@grpc/grpc-js';
import { serveWorker } from '../../client/cli/load/worker.ts';
import { openStream } from './bare-transport.ts';
import { BatchPool } from './batches.ts';
import { inFlightBytes, type SendRequest, type SendResponse } from './requests.ts';

let stream: ClientDuplexStream<Buffer, Buffer> | undefined;

async function send({ grpcPort, batchBytes, count }: SendRequest): Promise<SendResponse> {
  const pool = BatchPool.of(batchBytes);
  stream ??= openStream(grpcPort);
  const open = stream;
  const capacity = Math.max(1, Math.floor(inFlightBytes / batchBytes));
  const startedAt = performance.now();
  const acknowledged = await new Promise<number>((resolve, reject) => {
    let sent = 0;
    let acked = 0;
    let isWaiting = false;
    const push = (): void => {
      while (!isWaiting && sent < count && sent - acked < capacity) {
        if (open.write(pool.at(sent++))) continue;
        isWaiting = true;
        open.once('drain', () => {
          isWaiting = false;
          push();
        });
      }
    };
    const onData = (bytes: Buffer): void => {
      acked = bytes.readUInt32BE(0);
      if (acked < count) return push();
      open.off('data', onData);
      resolve(acked);
    };
    open.on('data', onData);
    open.once('error', reject);
    push();
  });
  open.removeAllListeners('error');
  return { seconds: (performance.now() - startedAt) / 1000, acknowledged };
}

serveWorker(send);
