/**
 * The cluster on which damage is tried. Node 1, the one to be damaged, is a broker and a voter. Node
 * 2 is a broker with the other copy of its logs, and nodes 3 and 4 are the other voters.
 */
import { cpSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createNodeConfig } from '../../../broker/config/node-settings.ts';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { type Client, connect } from '../../../client/index.ts';
import { startConsole } from '../../../tools/console/server/start-console.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { freePorts } from '../../../tools/testing/free-ports.ts';
import { ProcessNode } from '../../../tools/testing/process-node.ts';

const roles = ['broker,controller', 'broker', 'controller', 'controller'];

export class DamageCluster {
  readonly root: string;
  readonly #ports: readonly number[];
  /** The undamaged nodes run in this process, which makes a trial cheap. */
  readonly #hosted = new Map<number, RunningNode>();
  #victim: ProcessNode | undefined;

  private constructor(root: string, ports: readonly number[]) {
    this.root = root;
    this.#ports = ports;
  }

  /** Creates clusters that share no port, in folders of `root`. */
  static async create(root: string, count = 1): Promise<DamageCluster[]> {
    const size = 3 * roles.length;
    const ports = await freePorts(count * size);
    return Array.from(
      { length: count },
      (_, at) => new DamageCluster(join(root, `${at}`), ports.splice(0, size)),
    );
  }

  dataOf(id: number): string {
    return join(this.root, 'live', `node-${id}`);
  }

  /** Starts node 1 as a real `highwater server`, so that a crash shows as one. */
  startVictim(): ProcessNode {
    const logPath = join(this.root, 'live', 'node-1.log');
    this.#victim = new ProcessNode({ id: 1, settings: this.#settings(1), logPath });
    this.#victim.start();
    return this.#victim;
  }

  async start(...ids: number[]): Promise<void> {
    await Promise.all(
      ids.map(async (id) => {
        const settings = { ...Object.fromEntries(this.#settings(id)), 'log-level': 'silent' };
        const config = createNodeConfig(settings);
        const { signal } = new AbortController();
        this.#hosted.set(
          id,
          await startNode(config, createNodeRuntime(config), signal, startConsole),
        );
      }),
    );
  }

  async ready(): Promise<void> {
    const areReady = () =>
      Promise.resolve(this.#hosted.values().every((node) => node.readiness.isReady));
    await until(areReady, Boolean, 'the nodes to be ready', 60_000);
  }

  async stop(id: number): Promise<void> {
    await this.#hosted.get(id)?.stop();
    this.#hosted.delete(id);
  }

  async killAll(): Promise<void> {
    await this.#victim?.kill('SIGKILL');
    await Promise.all(Array.from(this.#hosted.values(), (node) => node.kill()));
    this.#hosted.clear();
  }

  connect(): Promise<Client> {
    return connect({ brokers: [1, 2].map((id) => this.#address(id, 0)), connectTimeoutMs: 60_000 });
  }

  /**
   * Copies all data directories as of one moment. The nodes in this process can start no write
   * meanwhile, so the copy is repeated only until those in flight have finished.
   */
  save(name: string): void {
    const [live, copy] = [join(this.root, 'live'), join(this.root, name)];
    for (;;) {
      const before = describeFiles(live);
      rmSync(copy, { recursive: true, force: true });
      try {
        cpSync(live, copy, { recursive: true });
      } catch (caught) {
        if (describeFiles(live) === before) throw caught;
      }
      if (describeFiles(live) === before) return;
    }
  }

  restore(name: string): void {
    rmSync(join(this.root, 'live'), { recursive: true, force: true });
    cpSync(join(this.root, name), join(this.root, 'live'), { recursive: true });
  }

  #address(id: number, port: number): string {
    return `127.0.0.1:${this.#ports[3 * (id - 1) + port]}`;
  }

  #settings(id: number): Map<string, string> {
    return new Map([
      ['node-id', `${id}`],
      ['roles', roles[id - 1] ?? ''],
      ['data', this.dataOf(id)],
      ['quorum', [1, 3, 4].map((voter) => `${voter}@${this.#address(voter, 1)}`).join()],
      ['listen', this.#address(id, 0)],
      ['peer-listen', this.#address(id, 1)],
      ['http-listen', this.#address(id, 2)],
      ['heartbeat-ms', '50'],
      ['disk-reserve-bytes', '0'],
      ['cleaner-check-ms', '100'],
      ['scrub-bytes-per-second', '1000000000'],
    ]);
  }
}

function describeFiles(folder: string): string {
  return readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((name) => `${name} ${statSync(join(folder, name), { throwIfNoEntry: false })?.mtimeMs}`)
    .join();
}
