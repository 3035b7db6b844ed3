/**
 * One chaos run: start a cluster, inject faults under load, heal, then verify the client history
 * and the segment files.
 */

import { cpSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { ProcessCluster } from '../../broker/testing/process-cluster.ts';
import { type Acks, type Client, connect } from '../../client/index.ts';
import type { NetworkDescription } from '../../proto/model/network.ts';
import { SeededRandom } from '../../proto/virtual/seeded-random.ts';
import { bundleProgram } from '../support/bundle-program.ts';
import { evidenceDirectory, summarizeViolations } from '../support/evidence.ts';
import { anyTimestamp } from './faults/clock-faults.ts';
import { replicationFactor, waitUntilHealthy } from './faults/fault.ts';
import { auditFiles, listAssignments, readAllReplicas } from './final-checks.ts';
import {
  type Anomaly,
  type AnomalyName,
  checkHistory,
  formatAnomaly,
  type HistoryReport,
  inconclusiveReason,
} from './history/checker.ts';
import type { Operation } from './history/operation.ts';
import { heal, type InjectionReport, injectFaults, longRunMinutes } from './injector.ts';
import { createApplicationUser, operator } from './logins.ts';
import { ChaosProducer, ChaosReader } from './workload.ts';
import { startWorkloads } from './workloads/catalog.ts';

export interface ChaosOptions {
  readonly seed: string;
  readonly minutes: number;
  readonly log: (line: string) => void;
  /** The names of the optional workloads to add. */
  readonly workloads: readonly string[];
  readonly network?: NetworkDescription;
  /** Restricts the run to these faults. */
  readonly only?: readonly string[];
}

export interface ChaosResult extends InjectionReport {
  readonly report: HistoryReport;
  readonly repairs: Repairs;
  /** One entry per optional workload. */
  readonly summaries: readonly string[];
  /** Empty if the run passed. */
  readonly violations: readonly string[];
}

/** What the nodes have logged about repairs, over all their processes. */
interface Repairs {
  readonly batchRepairs: number;
  readonly batches: number;
  readonly raftLogs: number;
}

/** One more than the replication factor, so that partitions can be reassigned. */
const nodes = replicationFactor + 1;
const partitions = 2;
const intervalMs = 5;
const levels: readonly Acks[] = ['all', 'semi-sync', 'leader'];
/** With `acks=leader`, a record may be lost with its leader and its offset reused. */
const allowedAtLeader: readonly AnomalyName[] = [
  'lost-write',
  'unseen',
  'inconsistent-offsets',
  'poll-skip',
  'nonmonotonic-poll',
  'nonmonotonic-send',
  'realtime-order',
  'lost-on-node',
];

export async function runChaos(options: ChaosOptions): Promise<ChaosResult> {
  const { minutes, log } = options;
  const cluster = await startNodes(options.network ?? 'local');
  const history: Operation[] = [];
  const violations: string[] = [];
  try {
    const client = await connect({ brokers: cluster.brokers, ...operator });
    await createApplicationUser(client);
    await createTopics(client);
    await waitUntilHealthy(client);
    const clients = await startClients(cluster, (operation) => history.push(operation));
    const random = new SeededRandom(options.seed);
    const finishWorkloads = await startWorkloads(options.workloads, {
      cluster,
      client,
      random,
      log,
    });
    for (const { name, isInternal } of await client.admin.listTopics())
      if (!isInternal) await client.admin.alterTopic(name, anyTimestamp);
    const injected = await injectFaults({
      cluster,
      client,
      random,
      minutes,
      log,
      only: options.only,
    });
    log('healing');
    heal(cluster);
    if (injected.failure !== undefined) violations.push(injected.failure);
    await waitUntilHealthy(client).catch((caught: unknown) =>
      violations.push(`after healing: ${String(caught)}`),
    );
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    await Promise.all(clients.producers.map((producer) => producer.stop()));
    const workloads = await finishWorkloads();
    violations.push(...workloads.flatMap((workload) => workload.violations));
    const assignments = await listAssignments(client, levels);
    violations.push(...(await readAllReplicas(client, assignments, history)));
    await Promise.all(clients.readers.map((reader) => reader.stop()));
    await client.close();
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
    violations.push(...cluster.nodes.flatMap(({ crashes }) => crashes).filter(isUnprovoked));
    violations.push(...auditFiles(cluster, assignments, history));
    const report = checkHistory(history);
    violations.push(...report.anomalies.filter(isForbidden).map(formatAnomaly));
    const inconclusive = inconclusiveReason(report);
    if (inconclusive !== undefined) violations.push(`inconclusive run: ${inconclusive}`);
    const repairs = countRepairs(cluster);
    if (repairs.batches === 0 && minutes >= longRunMinutes && options.only === undefined)
      violations.push('inconclusive run: no damaged batch was repaired');
    violations.push(...loggedEvents(cluster, 'metadata-forked', 'records-lost'));
    const summaries = workloads.map(({ summary }) => summary);
    return { ...injected, report, repairs, violations, summaries };
  } catch (caught) {
    for (const line of summarizeViolations(violations)) log(line);
    violations.push(`the run could not finish: ${String(caught)}`);
    throw caught;
  } finally {
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')));
    if (violations.length > 0)
      log(`saved ${saveEvidence(options.seed, cluster, history, violations)}`);
    await cluster.stop();
  }
}

function loggedEvents(cluster: ProcessCluster, ...events: string[]): string[] {
  return cluster.nodes
    .flatMap(({ logPath }) => readFileSync(logPath, 'utf8').split('\n'))
    .filter((line) => events.some((event) => line.includes(`"event":"${event}"`)));
}

function countRepairs(cluster: ProcessCluster): Repairs {
  const sizes = loggedEvents(cluster, 'batches-repaired').map((line) =>
    Number(/"batches":(\d+)/.exec(line)?.[1] ?? 0),
  );
  return {
    batchRepairs: sizes.length,
    batches: sizes.reduce((sum, size) => sum + size, 0),
    raftLogs: loggedEvents(cluster, 'quorum-log-repaired').length,
  };
}

/** Saves the nodes' data and logs, the bucket, the client history and every violation. */
function saveEvidence(
  seed: string,
  cluster: ProcessCluster,
  history: readonly Operation[],
  violations: readonly string[],
): string {
  const directory = evidenceDirectory(`chaos-${seed}`);
  cpSync(cluster.directory, directory, { recursive: true });
  const lines = history.map((operation) => `${JSON.stringify(operation)}\n`);
  writeFileSync(join(directory, 'history.jsonl'), lines.join(''));
  writeFileSync(join(directory, 'violations.txt'), `${violations.join('\n')}\n`);
  return directory;
}

/** Starts nodes that scrub quickly, so that corruption is detected within the run. */
async function startNodes(network: NetworkDescription): Promise<ProcessCluster> {
  const directory = mkdtempSync(join(tmpdir(), 'highwater-chaos-'));
  return ProcessCluster.start({
    nodes,
    directory,
    network,
    readyMs: 180_000,
    program: await bundleProgram(fileURLToPath(new URL('./disk/node.ts', import.meta.url))),
    environment: {
      ...process.env,
      UV_THREADPOOL_SIZE: '16',
      HIGHWATER_SUPER_USER_PASSWORD: operator.password,
    },
    settings: {
      'scrub-bytes-per-second': String(8 * 1024 * 1024),
      'cleaner-check-ms': '1000',
      'retention-check-ms': '2000',
      'super-user': operator.user,
      'remote-storage': pathToFileURL(join(directory, 'bucket')).href,
      'backup-interval-ms': '10000',
      'auto-repair-after-ms': '20000',
      // Faults are brief and keep recurring, so a default probation would outgrow the run.
      'degrade-after-ms': '2000',
      'probation-ms': '500',
    },
  });
}

async function createTopics(client: Client): Promise<void> {
  for (const level of levels)
    await client.admin.createTopic({
      name: level,
      partitions,
      replicationFactor,
      config: { 'segment.bytes': 128 * 1024 },
    });
}

interface Clients {
  readonly producers: readonly ChaosProducer[];
  readonly readers: readonly ChaosReader[];
}

async function startClients(
  cluster: ProcessCluster,
  record: (operation: Operation) => void,
): Promise<Clients> {
  const { brokers } = cluster;
  const assignments = levels.flatMap((acks) =>
    Array.from({ length: partitions }, (_, partition) => ({ topic: acks, acks, partition })),
  );
  const options = assignments.map((place) => ({ ...place, brokers, intervalMs, record }));
  return {
    producers: await Promise.all(options.map((workload) => ChaosProducer.start(workload))),
    readers: await Promise.all(options.map((workload) => ChaosReader.start(workload))),
  };
}

/** Only an injected disk error may make a node exit by itself. */
function isUnprovoked(crash: string): boolean {
  const fatal = crash.split('\n').findLast((line) => line.includes('"node-failed"')) ?? '';
  return !/EIO|ENOSPC|DISK_FULL/.test(fatal);
}

function isForbidden({ partition, name }: Anomaly): boolean {
  return !(partition.startsWith('leader/') && allowedAtLeader.includes(name));
}
