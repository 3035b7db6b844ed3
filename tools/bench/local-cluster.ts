/** A cluster that a benchmark starts for itself, and may put at a distance or break. */
import { rmSync } from 'node:fs';
import { mkdir, mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { CliConnectOptions } from '../lib/command-line/connection.ts';
import { Network, type NetworkPreset } from '../testing/network.ts';
import { ProcessCluster, type ProcessClusterOptions } from '../testing/process-cluster.ts';
import { type DiskFacts, describeDisk } from './machine.ts';
import type { Fault } from './result.ts';

const readyTimeoutMs = 60_000;
/** Shorter than the session timeout, so that the leader is not replaced. */
const leaderPauseMs = 1_000;
/**
 * How long a leader that is cut off still serves its clients. One that dies at the same instant rarely
 * loses anything, because it sends records to its followers before it acknowledges them.
 */
export const cutOffMs = 100;
/** A slow follower answers well within the limits of the ISR and of its session. */
const slowFollower = { pauseMs: 100, runMs: 50 };

/** Which nodes a fault hits. Neither is the active controller, whose loss would add an election. */
export interface FaultRoles {
  readonly leader: number;
  readonly follower: number;
  /** The replicas of every partition, with the leader first. */
  readonly replicas: readonly number[];
}

export class LocalCluster implements AsyncDisposable {
  readonly disk: DiskFacts;
  readonly processes: ProcessCluster;

  private constructor(processes: ProcessCluster, disk: DiskFacts) {
    this.processes = processes;
    this.disk = disk;
    process.on('exit', this.#removeAtExit);
  }

  /** Keeps its files in a new directory under `data`, or by default under the temporary one. */
  static async start(
    data: string | undefined,
    options: ProcessClusterOptions,
  ): Promise<LocalCluster> {
    const { parent, disk } = await chooseDisk(data);
    const directory = await mkdtemp(join(parent, 'highwater-bench-'));
    const processes = await ProcessCluster.start({
      ...options,
      directory,
      readyMs: readyTimeoutMs,
    });
    return new LocalCluster(processes, disk);
  }

  get connectOptions(): CliConnectOptions {
    return { brokers: this.processes.brokers, clientId: 'highwater-cli', connectTimeoutMs: 30_000 };
  }

  /** Changes the distances of the running nodes, which so stay warm from one network to the next. */
  async useNetwork(preset: NetworkPreset): Promise<void> {
    const { network, nodes } = this.processes;
    const { routes } = new Network(preset, nodes.length);
    network.restore(
      network.routes.map(({ state }, at) => ({
        ...state,
        delayMs: routes[at]?.state.delayMs ?? 0,
      })),
    );
    await network.sync();
  }

  /** The leader is node 1 or 2, which `remote-replica` puts next to each other. */
  rolesFor(controller: number | undefined, replicationFactor: number): FaultRoles {
    const ids = this.processes.nodes.map(({ id }) => id);
    const replicas = ids.sort((a, b) => Number(a === controller) - Number(b === controller));
    const [leader = 1, follower = 2] = replicas;
    return { leader, follower, replicas: replicas.slice(0, replicationFactor) };
  }

  /** Resolves when the fault is over. Only a slow follower lasts for `durationMs`. */
  async inject(fault: Fault, { leader, follower }: FaultRoles, durationMs: number): Promise<void> {
    if (fault === 'kill-leader') await this.processes.node(leader).kill('SIGKILL');
    if (fault === 'cut-off') await this.#cutOff(leader);
    if (fault === 'pause-leader') await this.#pause(leader, leaderPauseMs);
    if (fault !== 'slow-follower') return;
    const endMs = performance.now() + durationMs;
    while (performance.now() < endMs && this.processes.node(follower).isRunning) {
      await this.#pause(follower, slowFollower.pauseMs);
      await sleep(slowFollower.runMs);
    }
  }

  /** Restarts what was killed, and waits until every node is ready. */
  async recover(): Promise<void> {
    const { nodes } = this.processes;
    for (const node of nodes) if (!node.isRunning) node.start();
    await Promise.all(nodes.map((node) => node.ready(readyTimeoutMs)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.processes.stop();
    process.off('exit', this.#removeAtExit);
  }

  /** Unlike a mere kill, it drops the bytes that the node has sent but that have not arrived. */
  async #cutOff(id: number): Promise<void> {
    const { network } = this.processes;
    network.cutBoth(id, 'nodes');
    await network.sync();
    await sleep(cutOffMs);
    await this.processes.node(id).kill('SIGKILL');
    network.reset(id, 'nodes');
    network.healAll();
  }

  async #pause(id: number, ms: number): Promise<void> {
    this.processes.node(id).pause();
    await sleep(ms);
    this.processes.node(id).resume();
  }

  /** For a second Ctrl-C, which skips the orderly stop. */
  readonly #removeAtExit = (): void => {
    for (const node of this.processes.nodes) void node.close('SIGKILL');
    rmSync(this.processes.directory, { recursive: true, force: true, maxRetries: 5 });
  };
}

/** Prefers `/var/tmp` if the temporary directory is in memory, where a flush costs nothing. */
async function chooseDisk(data: string | undefined): Promise<{ parent: string; disk: DiskFacts }> {
  const parent = resolve(data ?? tmpdir());
  await mkdir(parent, { recursive: true });
  const disk = await describeDisk(parent);
  if (data !== undefined || !disk.isDiskInMemory) return { parent, disk };
  const other = await describeDisk('/var/tmp').catch(() => undefined);
  return other?.isDiskInMemory === false ? { parent: '/var/tmp', disk: other } : { parent, disk };
}
