/**
 * Runs contenders in separate processes, so that they share no heap, JIT state or event loop. The
 * parent sends one request at a time over IPC. Worker output goes to standard error.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';

/** The parent's handle to a worker process. */
export interface Worker<Request, Response> {
  /** Process id, for CPU and memory readings. */
  readonly pid: number;
  /** Sends a request and returns the response. Rejects if the worker throws or exits. */
  call(request: Request): Promise<Response>;
  /** Disconnects the worker, and kills it if it has not exited within two seconds. */
  close(): Promise<void>;
}

/** A worker that hangs is killed, so that the rest of the run can go on. */
const callTimeoutMs = 300_000;

type Reply<Response> = { readonly response: Response } | { readonly failure: string };

/**
 * V8 flags for every worker, including baselines. By default V8 counts received buffers
 * against a limit sized for small heaps and marks the whole heap ten times a second. It also
 * pretenures objects that retain those buffers.
 */
export const workerFlags = [
  '--expose-gc',
  '--heap-growing-percent=1000',
  '--no-allocation-site-pretenuring',
] as const;

/** Forks `file` with the arguments `argv`. TypeScript files run through tsx. */
export function startWorker<Request extends object, Response>(
  file: URL,
  argv: readonly string[] = [],
): Worker<Request, Response> {
  const path = fileURLToPath(file);
  const child = fork(path, [...argv], {
    execArgv: path.endsWith('.ts') ? ['--import', 'tsx', ...workerFlags] : [...workerFlags],
    serialization: 'advanced',
    stdio: ['ignore', 2, 2, 'ipc'],
  });
  return {
    pid: child.pid ?? 0,
    call: (request) => callWorker<Response>(child, request),
    close: () => closeWorker(child),
  };
}

/** Handles requests in a worker process until the parent disconnects. */
export function serveWorker(handler: (request: never) => unknown): void {
  process.on('message', (request) => {
    void reply(async () => handler(request as never));
  });
  process.on('disconnect', () => process.exit(0));
}

async function reply(run: () => Promise<unknown>): Promise<void> {
  try {
    process.send?.({ response: await run() } satisfies Reply<unknown>);
  } catch (caught) {
    const failure = caught instanceof Error ? (caught.stack ?? caught.message) : String(caught);
    process.send?.({ failure } satisfies Reply<unknown>);
  }
}

async function callWorker<Response>(child: ChildProcess, request: object): Promise<Response> {
  const abort = new AbortController();
  const { signal } = abort;
  const watchdog = setTimeout(() => child.kill('SIGKILL'), callTimeoutMs);
  try {
    const ended = once(child, 'exit', { signal });
    const responded = once(child, 'message', { signal });
    child.send(request);
    const [first] = (await Promise.race([responded, ended])) as [unknown];
    if (typeof first !== 'object' || first === null) {
      throw new Error(`worker exited with code ${String(first)} before responding`);
    }
    const message = first as Reply<Response>;
    if ('failure' in message) throw new Error(`a worker failed: ${message.failure}`);
    return message.response;
  } finally {
    clearTimeout(watchdog);
    abort.abort();
  }
}

async function closeWorker(child: ChildProcess): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = once(child, 'exit');
  if (child.connected) child.disconnect();
  const timer = setTimeout(() => child.kill('SIGKILL'), 2_000);
  await ended;
  clearTimeout(timer);
}
