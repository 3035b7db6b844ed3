/** Runs three-node clusters of Apache Kafka and of NATS JetStream, and a single Redis. */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync } from 'node:fs';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { freePorts } from '../../tools/testing/free-ports.ts';
import { programOf } from '../harness/baseline.ts';
import { kafkaJars, natsServer, requireInstalled } from './locations.ts';

const readyTimeoutMs = 240_000;

/** The flags of Kafka's start script, with a larger heap. Both JIT compilers stay enabled. */
export const jvmFlags = [
  '-Xms2G',
  '-Xmx2G',
  // First use of a page is slow in a virtual machine, and must not fall into a round.
  '-XX:+AlwaysPreTouch',
  '-XX:+UseG1GC',
  '-XX:MaxGCPauseMillis=20',
  '-XX:InitiatingHeapOccupancyPercent=35',
  '-XX:+ExplicitGCInvokesConcurrent',
  // With smaller regions, every produce request would be a humongous allocation.
  '-XX:G1HeapRegionSize=16M',
];

/** Kafka's settings that differ from its defaults. */
export const kafkaSettings = [
  'min.insync.replicas=2',
  'auto.create.topics.enable=false',
  // Let the kernel size the socket buffers, which are otherwise fixed at 64 to 100 KB.
  'socket.send.buffer.bytes=-1',
  'socket.receive.buffer.bytes=-1',
  'replica.socket.receive.buffer.bytes=-1',
  'replica.fetch.max.bytes=4194304',
  // A follower that learns of a new topic before its leader would pause for a second.
  'replica.fetch.backoff.ms=100',
  // A transaction that starts before the previous one's markers are written would wait 20 ms.
  'add.partitions.to.txn.retry.backoff.ms=1',
  // Beyond this, the wait would move to the client, which first refreshes its metadata.
  'add.partitions.to.txn.retry.backoff.max.ms=2000',
  'transaction.state.log.num.partitions=6',
  'offsets.topic.num.partitions=6',
  'share.coordinator.state.topic.num.partitions=6',
  // As many unacknowledged records as Highwater allows.
  'group.share.partition.max.record.locks=10000',
  'group.share.max.partition.max.record.locks=10000',
  // Shortens the unmeasured wait for a share group's assignment.
  'group.share.min.heartbeat.interval.ms=500',
  'group.share.heartbeat.interval.ms=500',
  'group.share.assignment.interval.ms=0',
  // Delete a round's files promptly, so that their writeback does not slow the next round.
  'log.initial.task.delay.ms=1000',
  'log.segment.delete.delay.ms=200',
];

interface NodePlan {
  readonly id: number;
  readonly host: string;
  readonly port: number;
  readonly peerPort: number;
  readonly data: string;
}

/** Puts each node on a host of its own, which this process cannot reach. The default is loopback. */
export interface Placement {
  addressOf(node: number): string;
  /** A command that runs another on the node's host. */
  prefixFor(node: number): readonly string[];
}

export interface PeerCluster extends AsyncDisposable {
  readonly brokers: readonly string[];
  readonly nodes: readonly PeerNode[];
}

/** Starts Kafka in combined KRaft mode. */
export function startKafka(
  directory: string,
  { placement, settings = [] }: { placement?: Placement; settings?: readonly string[] } = {},
): Promise<PeerCluster> {
  requireInstalled(kafkaJars);
  const classPath = ['-cp', join(kafkaJars, '*')];
  const clusterId = randomBytes(16).toString('base64url');
  return startCluster(
    directory,
    { placement },
    async ({ id, host, port, peerPort, data }, plans) => {
      const file = `${data}.properties`;
      const lines = [
        'process.roles=broker,controller',
        `node.id=${id}`,
        `controller.quorum.voters=${votersOf(plans)}`,
        `listeners=PLAINTEXT://${host}:${port},CONTROLLER://${host}:${peerPort}`,
        'controller.listener.names=CONTROLLER',
        `log.dirs=${data}`,
      ];
      await writeFile(file, [...lines, ...kafkaSettings, ...settings].join('\n'));
      const format = ['kafka.tools.StorageTool', 'format', `--cluster-id=${clusterId}`, '-c', file];
      await promisify(execFile)('java', [...classPath, ...format]);
      return ['java', ...jvmFlags, ...classPath, 'kafka.Kafka', file];
    },
  );
}

/** Starts plain `highwater server` processes in the same way as a peer. */
export function startPlacedHighwater(
  directory: string,
  placement: Placement,
): Promise<PeerCluster> {
  return startCluster(directory, { placement }, ({ id, host, port, peerPort, data }, plans) => {
    const addresses = [`--listen=${host}:${port}`, `--peer-listen=${host}:${peerPort}`];
    const flags = [
      `--node-id=${id}`,
      `--data=${data}`,
      `--quorum=${votersOf(plans)}`,
      ...addresses,
    ];
    return Promise.resolve([
      process.execPath,
      programOf('.'),
      'server',
      '--insecure-listen',
      ...flags,
    ]);
  });
}

function votersOf(plans: readonly NodePlan[]): string {
  return plans.map(({ id, host, peerPort }) => `${id}@${host}:${peerPort}`).join();
}

export function startNats(directory: string): Promise<PeerCluster> {
  requireInstalled(natsServer);
  return startCluster(directory, {}, async ({ id, port, peerPort, data }, plans) => {
    const file = `${data}.conf`;
    const routes = plans.map((plan) => `nats://127.0.0.1:${plan.peerPort}`);
    const lines = [
      `server_name: n${id}`,
      `listen: 127.0.0.1:${port}`,
      `jetstream { store_dir: "${data}" }`,
      `cluster { name: peers, listen: 127.0.0.1:${peerPort}, routes: [${routes.join(',')}] }`,
    ];
    await writeFile(file, lines.join('\n'));
    return [natsServer, '-c', file];
  });
}

/** Starts one Redis, which flushes each write before it replies. */
export function startRedis(directory: string): Promise<PeerCluster> {
  const prepare = async ({ port, data }: NodePlan): Promise<CommandLine> => {
    const lines = [
      'bind 127.0.0.1',
      `port ${port}`,
      `dir "${directory}"`,
      'appendonly yes',
      'appendfsync always',
      'save ""',
    ];
    await writeFile(`${data}.conf`, lines.join('\n'));
    return ['redis-server', `${data}.conf`];
  };
  return startCluster(directory, { ids: [1] }, prepare);
}

type CommandLine = readonly string[];

/** `prepare` writes a node's files and returns the command that runs it. */
async function startCluster(
  parent: string,
  { ids = [1, 2, 3], placement }: { ids?: number[]; placement?: Placement | undefined },
  prepare: (plan: NodePlan, plans: readonly NodePlan[]) => Promise<CommandLine>,
): Promise<PeerCluster> {
  const directory = await mkdtemp(join(parent, 'peer-'));
  const ports = await freePorts(2 * ids.length);
  const plans = ids.map((id) => {
    const [port = 0, peerPort = 0] = ports.splice(0, 2);
    const host = placement?.addressOf(id) ?? '127.0.0.1';
    return { id, host, port, peerPort, data: join(directory, `node-${id}`) };
  });
  const nodes = await Promise.all(
    plans.map(
      async (plan) =>
        new PeerNode(plan, [
          ...(placement?.prefixFor(plan.id) ?? []),
          ...(await prepare(plan, plans)),
        ]),
    ),
  );
  const stop = async (): Promise<void> => {
    await Promise.all(nodes.map((node) => node.kill()));
  };
  try {
    for (const node of nodes) node.start();
    // The driver waits for nodes that are out of reach.
    if (placement === undefined) await Promise.all(nodes.map((node) => node.ready()));
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    nodes,
    brokers: plans.map(({ host, port }) => `${host}:${port}`),
    [Symbol.asyncDispose]: stop,
  };
}

/** One server process, which can be killed and started again. */
class PeerNode {
  readonly data: string;
  readonly #port: number;
  readonly #command: CommandLine;
  #child: ChildProcess | undefined;

  constructor({ data, port }: NodePlan, command: CommandLine) {
    this.data = data;
    this.#port = port;
    this.#command = command;
  }

  get pid(): number {
    return this.#child?.pid ?? 0;
  }

  start(): void {
    const [program = '', ...argv] = this.#command;
    const log = openSync(`${this.data}.log`, 'a');
    this.#child = spawn(program, argv, { stdio: ['ignore', log, log] }).once('exit', () => {
      this.#child = undefined;
    });
    closeSync(log);
  }

  /** Waits until the port accepts connections. On exit or timeout, rejects with the log's tail. */
  async ready(): Promise<void> {
    const deadline = performance.now() + readyTimeoutMs;
    while (!(await acceptsConnections(this.#port))) {
      if (this.#child === undefined || performance.now() > deadline) {
        const tail = readFileSync(`${this.data}.log`, 'utf8').slice(-2_000);
        throw new Error(`${this.#command[0]} is not listening on port ${this.#port}: ${tail}`);
      }
      await sleep(200);
    }
  }

  async kill(): Promise<void> {
    if (this.#child?.kill('SIGKILL') === true) await once(this.#child, 'exit');
  }
}

async function acceptsConnections(port: number): Promise<boolean> {
  const socket = connect(port, '127.0.0.1');
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(1_000) });
    return true;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}
