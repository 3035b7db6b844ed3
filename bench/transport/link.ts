/**
 * Compares the peer link with a plain socket whose receiver only counts bytes. One process streams
 * to another, as a leader does to a follower.
 */
import type { BenchContext, BenchOutcome, Goal } from '../harness/bench.ts';
import { interleave, median, ratios } from '../harness/rounds.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import type { ReceiveRequest, ReceiveResponse } from './link-receiver.ts';
import type { SenderPorts } from './link-sender.ts';

const sizes = [
  { name: '16K', messageBytes: 16 * 1024, goal: 0.65 },
  { name: '128K', messageBytes: 128 * 1024, goal: 0.8 },
  { name: '512K', messageBytes: 512 * 1024, goal: 0.8 },
] as const;
const contenders = ['link', 'raw'] as const;

export const linkGoals: readonly Goal[] = sizes.map(({ name, goal }) => ({
  key: `link_${name}_vs_raw`,
  goal: { atLeast: goal },
  meaning: `peer link throughput ÷ a plain socket, ${name} messages`,
}));

type Receiver = Worker<ReceiveRequest, ReceiveResponse>;

export async function runLink(context: BenchContext): Promise<BenchOutcome> {
  const sender = startWorker<object, SenderPorts>(new URL('./link-sender.ts', import.meta.url));
  const receiver: Receiver = startWorker(new URL('./link-receiver.ts', import.meta.url));
  const figures: Record<string, number> = {};
  const samples: Record<string, readonly number[]> = {};
  try {
    const ports = await sender.call({});
    for (const { name, messageBytes } of sizes) {
      context.progress(`link ${name}`);
      const count = Math.round((context.isQuick ? 256e6 : 1024e6) / messageBytes);
      const measured = contenders.map((via) => ({
        name: via,
        measure: () => measure(context, receiver, { via, ports, burst: { messageBytes, count } }),
      }));
      await interleave(1, measured); // JIT warm-up.
      const rounds = await interleave(context.isQuick ? 11 : 15, measured);
      const key = `link_${name}_vs_raw`;
      samples[key] = ratios(rounds.link, rounds.raw);
      figures[key] = median(samples[key]);
      for (const via of contenders) {
        figures[`link_${name}_${via}_MB_per_s`] = median(rounds[via]);
        samples[`link_${name}_${via}_MB_per_s`] = rounds[via];
      }
      const burst = { messageBytes, count: Math.round(32e6 / messageBytes) };
      await measure(context, receiver, { via: 'link-checked', ports, burst });
    }
  } finally {
    await Promise.all([sender.close(), receiver.close()]);
  }
  return { figures, samples, parity };
}

/** Runs one round, checks that everything arrived, and returns payload MB/s. */
async function measure(
  context: BenchContext,
  receiver: Receiver,
  request: ReceiveRequest,
): Promise<number> {
  const { elapsedMs, payloadBytes, mismatches } = await receiver.call(request);
  const expected = request.burst.messageBytes * request.burst.count;
  if (payloadBytes !== expected) {
    context.invalid(`${request.via}: ${payloadBytes} bytes arrived of ${expected}`);
  }
  if (mismatches > 0) context.invalid(`${request.via}: ${mismatches} payloads differ`);
  return payloadBytes / 1000 / elapsedMs;
}

const parity: BenchOutcome['parity'] = {
  link_processes: 'one sender and one receiver, with one connection per contender',
  link_writes: 'both: 1 MiB per writev, two in flight, TCP_NODELAY, 36 header bytes per message',
  link_receiver: 'link: delivers each payload as a buffer and returns credit; raw: counts bytes',
  link_checked: 'after the timed rounds, 32 MB per size is sent with CRC-32C verification',
};
