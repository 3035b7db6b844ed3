import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

const child = fileURLToPath(new URL('../../proto/rpc/grpc/flood-process.ts', import.meta.url));
const MiB = 1024 * 1024;

interface MemoryUsage {
  readonly rss: number;
  readonly heap: number;
}

interface Outcome {
  readonly before: MemoryUsage;
  readonly after: MemoryUsage;
  readonly answer: string;
  readonly calls: number;
  readonly heldBytes: number;
}

it('memory returns to its baseline after gRPC and inter-node link floods, and calls still succeed', async () => {
  // Otherwise V8's young generation grows, and glibc keeps freed buffers. Together they moved the RSS
  // by up to 66 MiB without any leak.
  const command = ['--max-semi-space-size=8', '--expose-gc', child];
  const options = { env: { ...process.env, MALLOC_MMAP_THRESHOLD_: '32768' }, timeout: 50_000 };
  const { stdout } = await promisify(execFile)(process.execPath, command, options);
  const outcome = JSON.parse(stdout) as Outcome;
  expect(outcome).toMatchObject({ answer: 'still here', calls: 0, heldBytes: 0 });
  expect(outcome.after.heap - outcome.before.heap).toBeLessThan(4 * MiB);
  expect(outcome.after.rss - outcome.before.rss).toBeLessThan(64 * MiB);
}, 60_000);
