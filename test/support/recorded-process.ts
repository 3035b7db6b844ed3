import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';

/** A child process whose standard output and error are collected together. */
export class RecordedProcess {
  readonly child: ChildProcessWithoutNullStreams;
  /** Resolves to the exit code. */
  readonly exited: Promise<number | null>;
  #output = '';

  constructor(command: string, args: readonly string[], env: NodeJS.ProcessEnv) {
    this.child = spawn(command, args, { env });
    this.exited = once(this.child, 'close').then(() => this.child.exitCode);
    for (const stream of [this.child.stdout, this.child.stderr])
      stream.on('data', (chunk: Buffer) => {
        this.#output += chunk.toString();
      });
  }

  get output(): string {
    return this.#output;
  }

  /** Resolves to the output once the process has exited with code 0, and rejects with it otherwise. */
  async succeeded(): Promise<string> {
    const code = await this.exited;
    if (code === 0) return this.#output;
    const command = this.child.spawnargs.join(' ');
    throw new Error(`${command}\nexited with code ${code}:\n${this.#output.slice(-3_000)}`);
  }
}
