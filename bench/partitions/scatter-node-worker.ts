/** A node of the bare scatter: passes on what the producer sends, and appends each batch to the file of its partition. */
import { once } from 'node:events';
import * as files from 'node:fs';
import net from 'node:net';
import { join } from 'node:path';
import { serveWorker } from '../harness/worker.ts';
import { dialFrames, sendFrame } from '../pipeline/bare-frames.ts';
import { eachScattered } from './scattered-batch.ts';

export type ScatterNodeRequest =
  | { readonly kind: 'listen' }
  | { readonly kind: 'dial'; readonly producer: number; readonly leaders: readonly number[] }
  | { readonly kind: 'begin'; readonly folder: string; readonly partitions: number }
  /** Answers with the bytes of the good batches in its files, which are closed. */
  | { readonly kind: 'verify' };

const followers: net.Socket[] = [];
let producer: net.Socket | undefined;
let logs: { readonly path: string; readonly descriptor: number }[] = [];
/** One byte tells the producer of one frame. */
const stored = Buffer.alloc(1);

/** In the event loop: the thread pool was slower, at few partitions and at many. */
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
