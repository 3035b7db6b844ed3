/**
 * The load and the checks of a run against real nodes. The caller disturbs the nodes in between:
 * `startLoad`, faults, `stopLoad`, `audit`.
 */

import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { type Acks, type Client, connect } from '../../../client/index.ts';
import type { ProcessCluster } from '../../../tools/testing/process-cluster.ts';
import type { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { type Build, thisBuild } from '../../support/builds.ts';
import { evidenceDirectory, summarizeViolations } from '../../support/evidence.ts';
import { waitUntilHealthy } from './faults/fault.ts';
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
import { heal } from './injector.ts';
import { createApplicationUser, operator } from './logins.ts';
import { ChaosProducer, ChaosReader } from './workload.ts';
import { startWorkloads } from './workloads/catalog.ts';
import {
  createWorkloadTopic,
  type StartWorkload,
  type WorkloadReport,
} from './workloads/optional-workload.ts';

export interface LoadOptions {
  /** Of the directory in `test-results` that a failed run leaves. */
  readonly name: string;
  readonly random: SeededRandom;
  readonly log: (line: string) => void;
  /** To run beside the producers and readers, by name. */
  readonly workloads: Readonly<Record<string, StartWorkload>>;
  /** Some of the clients come from this build. */
  readonly otherBuild?: Build;
}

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

/** The node settings that the workloads need. The bucket is in the cluster's directory. */
export function workloadSettings(directory: string): Record<string, string> {
  return {
    'cleaner-check-ms': '1000',
    'retention-check-ms': '2000',
    'super-user': operator.user,
    'remote-storage': pathToFileURL(join(directory, 'bucket')).href,
    'backup-interval-ms': '10000',
  };
}

export class LoadedRun implements AsyncDisposable {
  /** Empty as long as the run passes. The caller may add to it. */
  readonly violations: string[] = [];
  readonly #cluster: ProcessCluster;
  readonly #options: LoadOptions;
  readonly #history: Operation[] = [];
  #producers: readonly ChaosProducer[] = [];
  #readers: readonly ChaosReader[] = [];
  #finishWorkloads = (): Promise<WorkloadReport[]> => Promise.resolve([]);
  #isAudited = false;

  /** Takes over the cluster, and stops it at the end. */
  constructor(cluster: ProcessCluster, options: LoadOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** Returns the super-user's client, which `audit` closes. */
  async startLoad(): Promise<Client> {
    const cluster = this.#cluster;
    const client = await connect({ brokers: cluster.brokers, ...operator });
    await createApplicationUser(client);
    for (const level of levels) await createWorkloadTopic(client, level, partitions);
    await waitUntilHealthy(client);
    await this.#startClients();
    const { workloads, ...context } = this.#options;
    this.#finishWorkloads = await startWorkloads(workloads, { ...context, cluster, client });
    return client;
  }

  /** Heals the cluster, stops all writes, and returns a summary of each workload. */
  async stopLoad(client: Client): Promise<string[]> {
    this.#options.log('healing');
    heal(this.#cluster);
    await waitUntilHealthy(client).catch((caught: unknown) =>
      this.violations.push(`after healing: ${String(caught)}`),
    );
    await sleep(1_000);
    await Promise.all(this.#producers.map((producer) => producer.stop()));
    const reports = await this.#finishWorkloads();
    this.violations.push(...reports.flatMap(({ violations }) => violations));
    return reports.map(({ summary }) => summary);
  }

  /** Reads every replica, stops the nodes, and checks their files and the clients' history. */
  async audit(client: Client): Promise<HistoryReport> {
    const [cluster, history, violations] = [this.#cluster, this.#history, this.violations];
    const assignments = await listAssignments(client, levels);
    violations.push(...(await readAllReplicas(client, assignments, history)));
    await Promise.all(this.#readers.map((reader) => reader.stop()));
    await client.close();
    await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
    violations.push(...cluster.nodes.flatMap(({ crashes }) => crashes).filter(isUnprovoked));
    violations.push(...auditFiles(cluster, assignments, history));
    const report = checkHistory(history);
    violations.push(...report.anomalies.filter(isForbidden).map(formatAnomaly));
    const inconclusive = inconclusiveReason(report);
    if (inconclusive !== undefined) violations.push(`inconclusive run: ${inconclusive}`);
    violations.push(...this.loggedEvents('metadata-forked', 'records-lost'));
    this.#isAudited = true;
    return report;
  }

  /** The lines that the nodes have logged for these events, over all their processes. */
  loggedEvents(...events: string[]): string[] {
    return this.#cluster.nodes
      .flatMap(({ logPath }) => readFileSync(logPath, 'utf8').split('\n'))
      .filter((line) => events.some((event) => line.includes(`"event":"${event}"`)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { log } = this.#options;
    await Promise.all(this.#cluster.nodes.map((node) => node.kill('SIGKILL')));
    if (!this.#isAudited) {
      for (const line of summarizeViolations(this.violations)) log(line);
      this.violations.push('the run could not finish');
    }
    if (this.violations.length > 0) log(`saved ${this.#saveEvidence()}`);
    await this.#cluster.stop();
  }

  /** With two builds, each reads what the other writes. */
  async #startClients(): Promise<void> {
    const builds = [thisBuild, this.#options.otherBuild ?? thisBuild];
    const record = (operation: Operation): void => void this.#history.push(operation);
    const common = { brokers: this.#cluster.brokers, intervalMs, record };
    const optionsFor = (firstBuild: number) =>
      levels.flatMap((acks) =>
        Array.from({ length: partitions }, (_, partition) => {
          const { library } = builds[(firstBuild + partition) % builds.length] ?? thisBuild;
          return { ...common, topic: acks, acks, partition, library };
        }),
      );
    this.#producers = await Promise.all(optionsFor(0).map((each) => ChaosProducer.start(each)));
    this.#readers = await Promise.all(optionsFor(1).map((each) => ChaosReader.start(each)));
  }

  /** Saves the nodes' data and logs, the bucket, the client history and every violation. */
  #saveEvidence(): string {
    const directory = evidenceDirectory(this.#options.name);
    cpSync(this.#cluster.directory, directory, { recursive: true });
    const lines = this.#history.map((operation) => `${JSON.stringify(operation)}\n`);
    writeFileSync(join(directory, 'history.jsonl'), lines.join(''));
    writeFileSync(join(directory, 'violations.txt'), `${this.violations.join('\n')}\n`);
    return directory;
  }
}

/** Only an injected disk error may make a node exit by itself. */
function isUnprovoked(crash: string): boolean {
  const fatal = crash.split('\n').findLast((line) => line.includes('"node-failed"')) ?? '';
  return !/EIO|ENOSPC|DISK_FULL/.test(fatal);
}

function isForbidden({ partition, name }: Anomaly): boolean {
  return !(partition.startsWith('leader/') && allowedAtLeader.includes(name));
}
