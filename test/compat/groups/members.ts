/**
 * Drives a process that runs several Kafka consumers, whose group and topic have the same name. They
 * report on one output, so the order of their lines shows whether two ever owned a partition at once.
 */
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect, type TestContext } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { installPython, Java, skipWithout } from '../toolchains.ts';

export const patience = { timeout: 90_000, interval: 100 };

export class Members implements AsyncDisposable {
  /** The name of each partition's owner. */
  readonly owners = new Map<string, string>();
  /** The values of the processed records. */
  readonly values: number[] = [];
  /** Failures, lost partitions and partitions with two owners. */
  readonly problems: string[] = [];
  readonly #stopped = new Set<string>();
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;

  private constructor(context: TestContext, child: ChildProcessWithoutNullStreams) {
    this.#child = child;
    this.#closed = once(child, 'close');
    const log: string[] = [];
    createInterface(child.stdout).on('line', (line) => this.#onLine(line));
    createInterface(child.stderr).on('line', (line) => log.push(line));
    context.onTestFailed(
      () => void process.stderr.write([...log.slice(-30), ...this.problems, ''].join('\n')),
    );
  }

  static async start(
    context: TestContext,
    client: 'Java' | 'librdkafka',
    brokers: readonly string[],
    topic: string,
  ): Promise<Members> {
    const args = [brokers.join(), topic];
    if (client === 'Java') {
      skipWithout(context, 'javac', 'mvn');
      const java = await Java.install(packagePath('docs/examples/kafka/java/pom.xml'));
      return new Members(
        context,
        java.spawn(packagePath('test/compat/groups/Members.java'), ...args),
      );
    }
    skipWithout(context, 'python3');
    const python = await installPython(packagePath('docs/examples/kafka/python/requirements.txt'));
    return new Members(
      context,
      spawn(python, [packagePath('test/compat/groups/members.py'), ...args]),
    );
  }

  subscribe(name: string, config: Record<string, string>): void {
    this.#send('subscribe', name, ...Object.entries(config).flat());
  }

  /** Starts a librdkafka consumer that uses the group only for its offsets. */
  open(name: string): void {
    this.#send('open', name, 'enable.auto.commit', 'false');
  }

  /** Adds a partition to a consumer from `open`, which must be the process's only one. */
  async assign(name: string, partition: number): Promise<void> {
    this.#send('assign', name, String(partition));
    await expect.poll(() => this.owners.get(String(partition)), patience).toBe(name);
  }

  async stop(name: string): Promise<void> {
    this.#send('stop', name);
    await expect.poll(() => this.#stopped, patience).toContain(name);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill('SIGKILL');
    await this.#closed;
  }

  #send(...words: string[]): void {
    this.#child.stdin.write(`${words.join(' ')}\n`);
  }

  #onLine(line: string): void {
    const [event, name = '', value = ''] = line.split(' ');
    if (event === 'record') this.values.push(Number(value));
    else if (event === 'stopped') this.#stopped.add(name);
    else if (event === 'revoked') this.owners.delete(value);
    else if (event === 'assigned' && !this.owners.has(value)) this.owners.set(value, name);
    else this.problems.push(line);
  }
}
