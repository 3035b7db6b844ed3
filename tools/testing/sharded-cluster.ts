/** A local cluster of supervisors (`highwater server --shards`), each posing as a machine. */
import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { portsPerShard } from '../../broker/main/shards/layout.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { freePorts } from './free-ports.ts';
import { ProcessNode } from './process-node.ts';

interface ShardedClusterOptions {
  readonly machines: number;
  readonly shards: number;
  /** Settings of every supervisor, by name. */
  readonly settings?: Readonly<Record<string, string>>;
  /** An empty directory, by default a temporary one. `stop` removes it in either case. */
  readonly directory?: string;
}

export class ShardedCluster implements AsyncDisposable {
  readonly #supervisors: readonly ProcessNode[];
  readonly #directory: string;

  private constructor(supervisors: readonly ProcessNode[], directory: string) {
    this.#supervisors = supervisors;
    this.#directory = directory;
  }

  /** Resolves once every shard is ready. */
  static async start(options: ShardedClusterOptions): Promise<ShardedCluster> {
    const { machines, shards } = options;
    const directory = options.directory ?? (await mkdtemp(join(tmpdir(), 'highwater-')));
    const portsPerMachine = (shards + 1) * portsPerShard;
    const ports = await freePorts(machines * portsPerMachine);
    const address = (id: number, index: number) =>
      `127.0.0.1:${ports[(id - 1) * portsPerMachine + index]}`;
    const ids = Array.from({ length: machines }, (_, index) => index + 1);
    const supervisors = ids.map((id) => {
      const settings = {
        'node-id': String(id),
        machine: `machine-${id}`,
        shards: String(shards),
        data: join(directory, `node-${id}`),
        'disk-reserve-bytes': '0',
        quorum: ids.map((voter) => `${voter}@${address(voter, 1)}`).join(),
        listen: address(id, 0),
        'peer-listen': address(id, 1),
        'http-listen': address(id, 2),
        ...options.settings,
      };
      const logPath = join(directory, `node-${id}.log`);
      return new ProcessNode({
        id,
        settings: new Map(Object.entries(settings)),
        logPath,
        directory,
      });
    });
    const cluster = new ShardedCluster(supervisors, directory);
    for (const supervisor of supervisors) supervisor.start();
    try {
      await Promise.all(supervisors.map((supervisor) => supervisor.ready(60_000)));
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Addresses for a client. */
  get brokers(): readonly string[] {
    return this.#supervisors.map(({ grpc }) => grpc);
  }

  /** Shards share the log pipe of their supervisor, so its `kill` resolves once all have exited. */
  supervisor(id: number): ProcessNode {
    const supervisor = this.#supervisors[id - 1];
    invariant(supervisor !== undefined, `the cluster has no supervisor ${id}`);
    return supervisor;
  }

  /** The ID of the latest process of the shard with this node ID, according to the logs. */
  pidOf(node: number): number {
    const log = this.#supervisors.map(({ logPath }) => readFileSync(logPath, 'utf8')).join('');
    const pid = [...log.matchAll(new RegExp(`"shard":${node},"pid":(\\d+)`, 'g'))].at(-1)?.[1];
    invariant(pid !== undefined, `no shard with node ID ${node} has started`);
    return Number(pid);
  }

  /** Stops every process and removes the directory. */
  async stop(): Promise<void> {
    await Promise.all(this.#supervisors.map((supervisor) => supervisor.close('SIGTERM')));
    await rm(this.#directory, { recursive: true, force: true, maxRetries: 5 });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}
