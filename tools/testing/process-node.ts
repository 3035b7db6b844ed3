/**
 * A node running as a child process, which can be killed, paused and restarted with the same
 * settings and data. Its log is written to a file, and the tail is also kept in memory.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { createWriteStream } from 'node:fs';
import { get } from 'node:http';
import { HighwaterError } from '../../proto/model/errors.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { isNetworkReceipt, type ProcessNetwork } from './faults/process-network.ts';

export interface ProcessNodeOptions {
  readonly id: number;
  /** Settings of `highwater server` by name. */
  readonly settings: ReadonlyMap<string, string>;
  readonly logPath: string;
  /** Script to run. Defaults to the built `highwater` executable. */
  readonly program?: string;
  /** The Node executable. Defaults to that of this process. */
  readonly execPath?: string | undefined;
  /** Defaults to the environment of this process. */
  readonly environment?: NodeJS.ProcessEnv;
  /** Working directory. Defaults to that of this process. */
  readonly directory?: string;
  /** The test network. A `program` has to call `joinParentNetwork`. */
  readonly network?: ProcessNetwork | undefined;
  /** Receives the IPC messages of a `program` that sends any. */
  readonly onMessage?: (message: unknown) => void;
}

const maxLogChunks = 500;
const pollMs = 20;
const defaultProgram = packagePath('dist/tools/cli/highwater.cjs');

export class ProcessNode {
  readonly id: number;
  /** The most recent chunks of the node's log output. */
  readonly log: string[] = [];
  /** The status and last log lines of each process that failed, or died of a signal that `kill` did not send. */
  readonly crashes: string[] = [];
  readonly #options: ProcessNodeOptions;
  readonly #signalled = new WeakMap<ChildProcess, NodeJS.Signals>();
  #child: ChildProcess | undefined;
  #exited: Promise<number | null> = Promise.resolve(null);
  /** Until the child has bound its ports, a response from them may come from another process. */
  #isListening = false;
  #isPaused = false;
  #isClosed = false;

  constructor(options: ProcessNodeOptions) {
    this.id = options.id;
    this.#options = options;
  }

  /** The address for clients. */
  get grpc(): string {
    const { settings } = this.#options;
    return settings.get('advertised-listen') ?? settings.get('listen') ?? '';
  }

  get peer(): string {
    return this.#options.settings.get('peer-listen') ?? '';
  }

  get http(): string {
    return this.#options.settings.get('http-listen') ?? '';
  }

  get data(): string {
    return this.#options.settings.get('data') ?? '';
  }

  get logPath(): string {
    return this.#options.logPath;
  }

  /** 0 before the first start. */
  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  get isRunning(): boolean {
    const child = this.#child;
    return child !== undefined && child.exitCode === null && child.signalCode === null;
  }

  /** Resolves with the exit code of the most recently started process. */
  get ended(): Promise<number | null> {
    return this.#exited;
  }

  /** Does nothing after `close`. */
  start(): void {
    if (this.#isClosed) return;
    const { settings, program, environment, directory, logPath } = this.#options;
    const flags = [...settings].flatMap(([name, value]) => [`--${name}`, value]);
    const { execPath = process.execPath, network } = this.#options;
    const command = network !== undefined && program === undefined ? 'test-server' : 'server';
    const child = spawn(execPath, [program ?? defaultProgram, command, ...flags], {
      env: { ...(environment ?? process.env), ...network?.environment },
      // The IPC channel closes when this process exits, which stops the node.
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      ...(directory === undefined ? {} : { cwd: directory }),
    });
    const file = createWriteStream(logPath, { flags: 'a' });
    // The directory may be removed before the last line is written, which is harmless.
    file.on('error', () => file.destroy());
    this.#child = child;
    this.#isListening = false;
    this.#isPaused = false;
    network?.attach(child, () => this.#isPaused);
    child.on('message', (message) => {
      if (!isNetworkReceipt(message)) this.#options.onMessage?.(message);
    });
    // A server writes to stdout only to print its addresses, once it is listening.
    child.stdout?.on('data', () => (this.#isListening = true));
    this.#exited = new Promise((resolve) => {
      // Unlike 'exit', 'close' fires after all output has been read.
      child.once('close', (code, signal) => {
        if (code !== 0 && signal !== this.#signalled.get(child))
          this.crashes.push(`node ${this.id} exited with ${code ?? signal}\n${this.#logTail}`);
        resolve(code);
      });
      child.once('error', (error) => {
        this.log.push(String(error));
        resolve(null);
      });
    });
    child.stderr?.on('data', (chunk: Buffer) => {
      file.write(chunk);
      this.log.push(chunk.toString());
      if (this.log.length > maxLogChunks) this.log.shift();
    });
    child.stderr?.once('close', () => file.end());
  }

  /** Sends the signal and resolves with the exit code. */
  async kill(signal: 'SIGKILL' | 'SIGTERM'): Promise<number | null> {
    if (this.#child === undefined || this.#child.exitCode !== null) return this.#exited;
    if (this.isRunning) this.#signalled.set(this.#child, signal);
    this.#child.kill(signal);
    return this.#exited;
  }

  /** Kills the node and blocks later starts, so that a concurrent restart cannot leak a process. */
  close(signal: 'SIGKILL' | 'SIGTERM'): Promise<number | null> {
    this.#isClosed = true;
    return this.kill(signal);
  }

  /** Sends an IPC message to a `program` that expects it. It is lost if the node is down. */
  send(message: object): void {
    this.#child?.send(message, () => undefined);
  }

  pause(): void {
    this.#isPaused = true;
    this.#child?.kill('SIGSTOP');
  }

  resume(): void {
    this.#isPaused = false;
    this.#child?.kill('SIGCONT');
  }

  /** Resolves once `/readyz` succeeds. Rejects on timeout or if the process exits. */
  async ready(timeoutMs = 30_000): Promise<void> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      const response = await this.#get('/readyz');
      if (response?.status === 200 && this.#isListening) return;
      if (!this.isRunning) {
        const code = await this.#exited;
        throw new HighwaterError(
          'SHUTTING_DOWN',
          `node ${this.id} stopped before it was ready, with exit code ${code}\n${this.#logTail}`,
        );
      }
      if (performance.now() > deadline)
        throw new HighwaterError(
          'DEADLINE_EXCEEDED',
          `node ${this.id} was not ready after ${timeoutMs} ms: ${response?.text ?? 'no response'}\n${this.#logTail}`,
        );
      await new Promise((resolve) => setTimeout(resolve, pollMs));
    }
  }

  /** Scrapes an unlabelled metric. Undefined if it is absent or the node does not respond. */
  async metric(name: string): Promise<number | undefined> {
    const lines = (await this.#get('/metrics'))?.text.split('\n') ?? [];
    const line = lines.find((text) => text.startsWith(`${name} `));
    return line === undefined ? undefined : Number(line.slice(name.length + 1));
  }

  get #logTail(): string {
    return this.log.slice(-20).join('');
  }

  #get(path: string): Promise<{ status: number; text: string } | undefined> {
    return new Promise((resolve) => {
      const request = get(`http://${this.http}${path}`, { timeout: 1_000 }, (response) => {
        let text = '';
        response.on('data', (chunk: Buffer) => (text += chunk.toString()));
        response.on('end', () => resolve({ status: response.statusCode ?? 0, text }));
        response.on('error', () => resolve(undefined));
      });
      request.on('error', () => resolve(undefined));
      request.on('timeout', () => request.destroy());
    });
  }
}
