/**
 * Compares Highwater's client with other Node clients, on the workloads of `workloads.ts`. Each client
 * has one process for the whole run.
 */
import { execFile, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { promisify } from 'node:util';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import type { Tally } from '../../tools/bench/load/records.ts';
import { startWorker, type Worker } from '../../tools/bench/load/worker.ts';
import type { Figures } from '../../tools/bench/result.ts';
import { type Bench, type BenchContext, checkTally, startHighwater } from '../bench.ts';
import { finishWriteback } from '../harness/page-cache.ts';
import {
  clientPackages,
  clientPath,
  natsServer,
  natsVersion,
  type PeerClient,
} from '../peers/locations.ts';
import { startNats, startRedis } from '../peers/peer-cluster.ts';
import type { Request, Sample } from './client-worker.ts';
import { type Contender, contenders, groups, type Load, type Server } from './workloads.ts';

type Client = Worker<Request, Sample>;

const rows = groups.flatMap(({ clients, rows }) =>
  Object.entries(rows).map(([row, [, load]]) => ({ row, load, clients })),
);

export const clientsBench: Bench = {
  purpose:
    'Our client against other Node clients. Needs "npm run peers -- clients" and redis-server.',
  rows: rows.map(({ row }) => row),
  measure,
};

async function measure(context: BenchContext) {
  const { run } = context;
  const skipped: Record<string, string> = {};
  for (const contender of contenders) {
    const reason = findMissing(contender);
    if (reason === undefined) continue;
    skipped[contender.name] = reason;
    context.note(`Skipping ${contender.label}: ${reason}`);
  }
  await using testbed = new Testbed(context);
  const selected = rows
    .filter(({ row }) => context.rows.includes(row))
    .map(({ row, load, clients }) =>
      Object.fromEntries(
        clients
          .filter(
            ({ name, lacks }) =>
              !(name in skipped || (load.kind === 'read' && load.style === lacks)),
          )
          .map((client) => [
            `${row}_${client.name}`,
            () => testbed.sample(client, scaled(load, context.scale)),
          ]),
      ),
    );
  // A new workload can deoptimize the code of an earlier one, so all of them are warmed up first.
  for (const row of selected) await run.warmUp(1, row);
  const roundCount = context.isQuick ? 1 : 3;
  for (const row of selected) await run.measure(roundCount, row);
  const packages = Object.values(clientPackages).flatMap((versions) => Object.entries(versions));
  const versions = [
    `Node ${process.versions.node}`,
    ...packages.map((entry) => entry.join(' ')),
    `NATS ${natsVersion}`,
    `Redis ${redisVersion() ?? 'missing'}`,
  ];
  const missing = Object.keys(skipped).join(', ');
  return {
    rounds: String(roundCount),
    versions: versions.join(', '),
    ...(missing && { Skipped: missing }),
  };
}

/** Our own client is not a peer, and comes from this checkout's build. */
function asPeer({ name }: Contender): PeerClient | undefined {
  return name in clientPackages ? (name as PeerClient) : undefined;
}

function homeOf(contender: Contender): string {
  const peer = asPeer(contender);
  return peer === undefined ? packagePath('.') : clientPath(peer);
}

function findMissing(contender: Contender): string | undefined {
  const paths = [homeOf(contender), ...(contender.server === 'nats' ? [natsServer] : [])];
  const missing = paths.find((path) => !existsSync(path));
  if (missing !== undefined) return `${missing} is missing; run "npm run peers -- clients"`;
  if (contender.server === 'redis' && redisVersion() === undefined)
    return "redis-server is not on the PATH; install it with the system's package manager";
  return undefined;
}

function redisVersion(): string | undefined {
  return /v=(\S+)/.exec(String(spawnSync('redis-server', ['--version']).stdout))?.[1];
}

function scaled(load: Load, scale: number): Load {
  if (load.kind === 'write') return { ...load, seconds: (load.seconds ?? 0) * scale };
  return 'count' in load ? { ...load, count: Math.ceil(load.count * scale) } : load;
}

/** The servers and client processes, each started when it is first needed. */
class Testbed implements AsyncDisposable {
  readonly #context: BenchContext;
  readonly #brokers = new Map<Server, readonly string[]>();
  readonly #clients = new Map<string, Client>();
  /** Records can be read many times, so each server writes its backlog once. */
  readonly #backlogs = new Map<Server, { topic: string; tally: Tally }>();
  readonly #stops: (() => PromiseLike<void>)[] = [];
  #topics = 0;

  constructor(context: BenchContext) {
    this.#context = context;
  }

  /** Measures a load. Throws unless the values that were read are those that were acknowledged. */
  async sample(contender: Contender, load: Load): Promise<Figures> {
    if (load.kind === 'import') return measureImport(contender);
    const client = await this.#client(contender, 'measured');
    const { server } = contender;
    const checker = await this.#client(
      contenders.find((each) => each.server === server) ?? contender,
      'checker',
    );
    if (load.kind === 'read') {
      const { topic, tally } =
        this.#backlogs.get(server) ?? (await this.#fill(checker, load.count));
      if (!hasJobs(server)) this.#backlogs.set(server, { topic, tally });
      const read = await client.call({ ...load, topic, count: tally.records });
      checkTally(tally, read.tally);
      return read.figures;
    }
    const topic = await this.#create(checker);
    const { tally, figures } = await client.call({ ...load, topic });
    const readBack = { kind: 'read', style: 'handler', concurrency: 100 } as const;
    checkTally(tally, (await checker.call({ ...readBack, topic, count: tally.records })).tally);
    await checker.call({ kind: 'remove', topic });
    return figures;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const stop of this.#stops.toReversed()) await stop();
  }

  async #create(checker: Client): Promise<string> {
    const topic = `bench-${this.#topics++}`;
    await checker.call({ kind: 'create', topic });
    return topic;
  }

  async #fill(checker: Client, count: number): Promise<{ topic: string; tally: Tally }> {
    const topic = await this.#create(checker);
    const { tally } = await checker.call({ kind: 'write', topic, senders: 4, batch: 500, count });
    await finishWriteback();
    return { topic, tally };
  }

  async #client(contender: Contender, role: 'measured' | 'checker'): Promise<Client> {
    const { name, server } = contender;
    const started = this.#clients.get(`${role} ${name}`);
    if (started !== undefined) return started;
    const brokers = this.#brokers.get(server) ?? (await this.#start(server));
    this.#brokers.set(server, brokers);
    const file = new URL('./client-worker.ts', import.meta.url);
    const client: Client = startWorker(file, { timeoutMs: 120_000 });
    this.#clients.set(`${role} ${name}`, client);
    this.#stops.push(() => client.close());
    const adapter = `${name}.${asPeer(contender) === undefined ? 'ts' : 'mjs'}`;
    await client.call({
      kind: 'open',
      adapter,
      home: homeOf(contender),
      brokers,
      hasJobs: hasJobs(server),
    });
    return client;
  }

  async #start(server: Server): Promise<readonly string[]> {
    if (server === 'nats' || server === 'redis') {
      const peer = await (server === 'nats' ? startNats : startRedis)(this.#context.directory);
      this.#stops.push(() => peer[Symbol.asyncDispose]());
      return peer.brokers;
    }
    const nodes = server === 'cluster' ? 3 : 1;
    const local = await startHighwater(this.#context, { nodes });
    this.#stops.push(() => local[Symbol.asyncDispose]());
    return local.processes.brokers;
  }
}

function hasJobs(server: Server): boolean {
  return server === 'node' || server === 'redis';
}

/** Imports a client's packages in a new process. Starting Node is not counted. */
async function measureImport(contender: Contender): Promise<Figures> {
  const peer = asPeer(contender);
  const names = peer === undefined ? ['highwater-client'] : Object.keys(clientPackages[peer]);
  const script = `const [startMs, cpu] = [performance.now(), process.cpuUsage()];
    for (const name of ${JSON.stringify(names)}) await import(name);
    const [ms, { user, system }] = [performance.now() - startMs, process.cpuUsage(cpu)];
    console.log(JSON.stringify({ ms, cpu_us: user + system }));`;
  const argv = ['--input-type=module', '--eval', script];
  const { stdout } = await promisify(execFile)(process.execPath, argv, { cwd: homeOf(contender) });
  return JSON.parse(stdout) as Figures;
}
