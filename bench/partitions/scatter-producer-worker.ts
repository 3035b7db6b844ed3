/**
 * The producer of the scatter baseline. It copies each record into a random partition's batch and
 * sends the batches that are full.
 */
import { once } from 'node:events';
import net from 'node:net';
import { randomPayloads } from '../harness/payload.ts';
import { serveWorker } from '../harness/worker.ts';
import { sendFrame } from '../pipeline/bare-transport.ts';
import { headerBytes, sealScattered } from './scattered-batch.ts';

interface ScatterRound {
  readonly partitions: number;
  readonly batchBytes: number;
  readonly bytes: number;
}

export interface ScatterResponse {
  readonly megabytesPerSecond: number;
  readonly bytesSent: number;
}

interface OpenBatch {
  memory: Buffer;
  length: number;
  fullAt: number;
}

/** A node, and the full batches of its next frame. */
interface Leader {
  readonly socket: net.Socket;
  batches: Buffer[];
  bytes: number;
}

const valueBytes = 1024;
const values = randomPayloads(1024, valueBytes);
const frameBytes = 1e6;
/** Approximates what the real producer keeps in flight to three leaders. */
const maxFramesInFlight = 14;
const leaders: Leader[] = [];
/** Reusable buffers, by batch size. */
const free = new Map<number, Buffer[]>();
/** Acknowledgements received. All three nodes acknowledge every frame. */
let framesStored = 0;
let onStored: (() => void) | undefined;

async function listen(): Promise<number> {
  const server = net.createServer({ noDelay: true }, (socket) => {
    leaders.push({ socket, batches: [], bytes: 0 });
    socket.on('data', ({ length }: Buffer) => {
      framesStored += length;
      onStored?.();
    });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return (server.address() as net.AddressInfo).port;
}

async function untilStored(frames: number): Promise<void> {
  while (framesStored < leaders.length * frames)
    await new Promise<void>((resolve) => (onStored = resolve));
}

function sendBatches(leader: Leader, spare: Buffer[]): void {
  const { socket, batches } = leader;
  sendFrame(socket, batches, () => spare.push(...batches.map(({ buffer }) => Buffer.from(buffer))));
  leader.batches = [];
  leader.bytes = 0;
}

/** Runs one round and times its second half, the steady state, as for the real producer. */
async function scatter({ partitions, batchBytes, bytes }: ScatterRound): Promise<ScatterResponse> {
  const spare = free.get(batchBytes) ?? [];
  free.set(batchBytes, spare);
  const memory = (): Buffer => spare.pop() ?? Buffer.allocUnsafeSlow(batchBytes + valueBytes);
  // Stagger the first batches so that they fill at different times, as in a steady state.
  const open = Array.from(
    { length: partitions },
    (): OpenBatch => ({
      memory: memory(),
      length: headerBytes,
      fullAt: Math.random() * batchBytes,
    }),
  );
  let half: { readonly atMs: number; readonly bytesSent: number } | undefined;
  let bytesSent = 0;
  let frames = 0;
  framesStored = 0;
  for (let count = 0; bytesSent < bytes; count++) {
    const partition = Math.floor(Math.random() * partitions);
    const batch = open[partition] as OpenBatch;
    batch.memory.set(values[count % values.length] as Buffer, batch.length);
    batch.length += valueBytes;
    if (batch.length < batch.fullAt) continue;
    const leader = leaders[partition % leaders.length] as Leader;
    const full = batch.memory.subarray(0, batch.length);
    sealScattered(full, partition);
    leader.batches.push(full);
    leader.bytes += full.length;
    Object.assign(batch, { memory: memory(), length: headerBytes, fullAt: batchBytes });
    if (leader.bytes < frameBytes) continue;
    bytesSent += leader.bytes;
    sendBatches(leader, spare);
    await untilStored(++frames - maxFramesInFlight);
    if (bytesSent >= bytes / 2) half ??= { atMs: performance.now(), bytesSent };
  }
  const ms = performance.now() - (half?.atMs ?? Number.NaN);
  await untilStored(frames);
  spare.push(...open.map((batch) => batch.memory));
  for (const leader of leaders) Object.assign(leader, { batches: [], bytes: 0 });
  return { megabytesPerSecond: (bytesSent - (half?.bytesSent ?? 0)) / 1e3 / ms, bytesSent };
}

serveWorker((round: ScatterRound | { readonly kind: 'listen' }) =>
  'kind' in round ? listen() : scatter(round),
);
