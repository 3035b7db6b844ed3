/** A bare pipeline follower: verifies and appends each batch, and reports its stored count. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { enableFastChecksums } from '../../broker/main/fast-checksums.ts';
import { nextBatch } from '../../proto/records/batch-header.ts';
import { serveWorker } from '../../tools/bench/load/worker.ts';
import { BareFile, serveFile } from './bare-file.ts';
import { dialFrames } from './bare-transport.ts';
import type { HopRequest } from './requests.ts';

enableFastChecksums();

let socket: Socket | undefined;
let file: BareFile | undefined;

function take(batch: Buffer): void {
  if (nextBatch(batch, 0).kind !== 'batch') throw new Error('follower received a corrupt batch');
  file?.append(batch);
}

function begin(path: string, flush: 'os' | 'ack'): void {
  file?.close();
  file = new BareFile(path, flush, (batches) => {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(batches, 0);
    socket?.write(bytes);
  });
}

serveWorker(async (request: HopRequest) => {
  if (request.kind === 'verify') return serveFile(request.path, request.port);
  if (request.kind === 'begin') return begin(request.path, request.flush);
  socket = dialFrames(request.leaderPort ?? 0, take);
  await once(socket, 'connect');
  return undefined;
});
