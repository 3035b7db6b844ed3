/** A real S3 server for optional tests and benchmarks: SeaweedFS, with one bucket and one user. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseStorageUrl } from '../../broker/config/storage-url.ts';
import type { ObjectStore } from '../../broker/tiering/object-store/object-store.ts';
import { openObjectStore } from '../../broker/tiering/object-store/open.ts';
import { until } from '../../tools/testing/cluster-view.ts';
import { freePorts } from '../../tools/testing/free-ports.ts';
import { condaProgram } from './conda.ts';

const program = condaProgram('s3', 'weed');

/** Why the server cannot run, if it cannot. */
export const seaweedMissing =
  program === undefined
    ? 'SeaweedFS is not installed; run "npm run install-optional -- s3"'
    : undefined;

export const s3Credentials = {
  AWS_ACCESS_KEY_ID: 'test-access-key',
  AWS_SECRET_ACCESS_KEY: 'test-secret-key',
};

const portFlags = ['-s3.port', '-master.port', '-volume.port', '-filer.port'].flatMap((flag) => [
  flag,
  `${flag}.grpc`,
]);
const startTimeoutMs = 90_000;

export class Seaweed implements AsyncDisposable {
  readonly #directory: string;
  readonly #ports: readonly number[];
  #process: ChildProcess | undefined;

  private constructor(directory: string, ports: readonly number[]) {
    this.#directory = directory;
    this.#ports = ports;
  }

  static async start(directory: string): Promise<Seaweed> {
    const credentials = [
      {
        accessKey: s3Credentials.AWS_ACCESS_KEY_ID,
        secretKey: s3Credentials.AWS_SECRET_ACCESS_KEY,
      },
    ];
    const identities = [{ name: 'test', credentials, actions: ['Admin', 'Read', 'Write', 'List'] }];
    await writeFile(join(directory, 's3.json'), JSON.stringify({ identities }));
    const server = new Seaweed(directory, await freePorts(portFlags.length));
    await server.restart();
    return server;
  }

  /** A value for `remote-storage`. */
  url(prefix: string): string {
    return `s3://highwater/${prefix}?endpoint=http://127.0.0.1:${this.#ports[0]}`;
  }

  open(prefix: string, environment: Readonly<Record<string, string>> = s3Credentials): ObjectStore {
    return openObjectStore(parseStorageUrl(this.url(prefix), 'the test'), environment);
  }

  /** Kills the server if it is running, and resolves once it accepts writes again. */
  async restart(): Promise<void> {
    if (program === undefined) throw new Error(seaweedMissing);
    await this.kill();
    const flags = [
      '-dir=.',
      '-ip=127.0.0.1',
      '-ip.bind=127.0.0.1',
      '-s3',
      '-s3.config=s3.json',
      '-s3.port.iceberg=0',
      '-master.peers=none',
      '-master.volumeSizeLimitMB=1024',
      '-volume.max=100',
      ...portFlags.map((flag, index) => `${flag}=${this.#ports[index]}`),
    ];
    this.#process = spawn(program, ['server', ...flags], { cwd: this.#directory, stdio: 'ignore' });
    // The first write of an administrator creates the bucket.
    const store = this.open('ready');
    try {
      await until(
        () => store.put('ready', [Buffer.alloc(65_536)]),
        () => true,
        'SeaweedFS accepts writes',
        startTimeoutMs,
      );
    } catch (error) {
      await this.kill();
      throw error;
    } finally {
      store.close();
    }
  }

  async kill(): Promise<void> {
    if (this.#process?.kill('SIGKILL') === true) await once(this.#process, 'exit');
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill();
  }
}
