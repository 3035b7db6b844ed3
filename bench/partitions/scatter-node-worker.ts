/**
 * A node of the scatter baseline. It forwards the producer's frames to the other nodes and appends
 * each batch to its partition's file.
 */
import { once } from 'node:events';
import * as files from 'node:fs';
import net from 'node:net';
import { join } from 'node:path';
import { serveWorker } from '../harness/worker.ts';
import { dialFrames, sendFrame } from '../pipeline/bare-transport.ts';
import { eachScattered } from './scattered-batch.ts';

export type ScatterNodeRequest =
  | { readonly kind: 'listen' }
  | { readonly kind: 'dial'; readonly producer: number; readonly leaders: readonly number[] }
  | { readonly kind: 'begin'; readonly folder: string; readonly partitions: number }
  /** Closes the files, verifies their batches and returns the total bytes. */
  | { readonly kind: 'verify' };

const followers: net.Socket[] = [];
let producer: net.Socket | undefined;
let logs: { readonly path: string; readonly descriptor: number }[] = [];
/** Each stored frame is acknowledged with one byte. */
const stored = Buffer.alloc(1);

/** Writes synchronously, which was faster than the thread pool at any partition count. */
function store(frame: Buffer): void {
  for (const { partition, batch } of eachScattered(frame))
    files.writeSync(logs[partition]?.descriptor ?? -1, batch);
  producer?.write(stored);
}

function lead(frame: Buffer): void {
  for (const follower of followers) sendFrame(follower, [frame]);
  store(frame);
}

function verify(): number {
  let bytes = 0;
  for (const { path, descriptor } of logs) {
    files.closeSync(descriptor);
    for (const { batch } of eachScattered(files.readFileSync(path))) bytes += batch.length;
  }
  return bytes;
}

serveWorker(async (request: ScatterNodeRequest): Promise<number> => {
  switch (request.kind) {
    case 'listen': {
      const server = net.createServer({ noDelay: true }, (socket) => followers.push(socket));
      await once(server.listen(0, '127.0.0.1'), 'listening');
      return (server.address() as net.AddressInfo).port;
    }
    case 'dial':
      await Promise.all(request.leaders.map((port) => once(dialFrames(port, store), 'connect')));
      producer = dialFrames(request.producer, lead);
      await once(producer, 'connect');
      return 0;
    case 'begin':
      files.mkdirSync(request.folder);
      logs = Array.from({ length: request.partitions }, (_, partition) => {
        const path = join(request.folder, String(partition));
        return { path, descriptor: files.openSync(path, 'w') };
      });
      return 0;
    case 'verify':
      return verify();
  }
});
