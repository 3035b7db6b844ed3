/**
 * Runs work in a separate process, which shares no heap, JIT state or event loop with its parent. The
 * parent sends it requests over IPC. The worker's output goes to standard error.
 */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { errorToFailure, type Failure, failureToError } from '../../../proto/model/failure.ts';

/** The parent's handle to a worker process. */
export interface Worker<Request, Response> {
  /** Process ID, for CPU and memory readings. */
  readonly pid: number;
  /** Sends a request and returns the response. Rejects if the worker throws or exits. */
  call(request: Request): Promise<Response>;
  /** Kills the worker. */
  close(): Promise<void>;
}

export interface WorkerOptions {
  /** Options for Node. */
  readonly flags?: readonly string[];
  /** Kills a worker that takes longer for one call. */
  readonly timeoutMs?: number;
}

type Reply<Response> = { readonly response: Response } | { readonly failure: Failure };

/** A request or its reply, with the number that pairs them. */
type Message<Body> = readonly [id: number, body: Body];

export function startWorker<Request extends object, Response>(
  file: URL,
  { flags = [], timeoutMs }: WorkerOptions = {},
): Worker<Request, Response> {
  const child = fork(fileURLToPath(file), [], {
    execArgv: [...flags],
    serialization: 'advanced',
    stdio: ['ignore', 2, 2, 'ipc'],
  });
  const exit = new Promise<string>((resolve) => {
    child.on('error', ({ message }) => resolve(message));
    child.once('exit', (code, signal) => resolve(signal ?? `exit code ${code}`));
  });
  const receivers = new Map<number, (reply: Reply<Response>) => void>();
  let callCount = 0;
  child.on('message', (message) => {
    const [id, reply] = message as Message<Reply<Response>>;
    receivers.get(id)?.(reply);
  });
  return {
    pid: child.pid ?? 0,
    async call(request) {
      const watchdog = timeoutMs && setTimeout(() => child.kill('SIGKILL'), timeoutMs);
      const id = callCount++;
      const replied = new Promise<Reply<Response>>((resolve) => receivers.set(id, resolve));
      // If the worker has gone, `exit` reports that.
      child.send([id, request], () => undefined);
      const reply = await Promise.race([replied, exit]);
      receivers.delete(id);
      clearTimeout(watchdog);
      if (typeof reply === 'string')
        throw new HighwaterError('CLOSED', `a load process ended before it responded: ${reply}`);
      if ('failure' in reply) throw failureToError(reply.failure);
      return reply.response;
    },
    async close() {
      child.kill('SIGKILL');
      await exit;
    },
  };
}

/** Handles requests in a worker process until the parent disconnects. */
export function serveWorker(handler: (request: never) => unknown): void {
  const respond = async (request: unknown): Promise<Reply<unknown>> => {
    try {
      return { response: await handler(request as never) };
    } catch (caught) {
      return { failure: errorToFailure(HighwaterError.from(caught)) };
    }
  };
  process.on('message', (message) => {
    const [id, request] = message as Message<unknown>;
    void respond(request).then((reply) => process.send?.([id, reply]));
  });
  process.on('disconnect', () => process.exit(0));
  // A terminal sends Ctrl-C to the parent too, which then closes its workers in order.
  process.on('SIGINT', () => undefined);
  if (!process.connected) process.exit(0);
}
