/**
 * Samples and plots the log end offset, high watermark and ISR of the lesson's partition. It polls
 * each node separately, because during a network partition two nodes may both claim to lead.
 */
import type { Client, PartitionInfo } from '../../client/index.ts';
import { partitionInfo } from '../testing/cluster-view.ts';
import type { LessonCluster } from './lesson-cluster.ts';
import type { LinePlot, Recording } from './recording.ts';

/** One leader's view of the partition at one time. */
export interface PartitionSample {
  readonly atMs: number;
  readonly node: number;
  readonly logEnd: number;
  readonly watermark: number;
  readonly isr: readonly number[];
}

const everyMs = 100;

export class PartitionSampler {
  readonly samples: PartitionSample[] = [];
  readonly #cluster: LessonCluster;
  readonly #recording: Recording;
  readonly #offsets: LinePlot;
  readonly #isrSize: LinePlot;
  readonly #clients = new Map<number, Client>();
  readonly #loops: Promise<void>[];
  #isStopped = false;

  constructor(cluster: LessonCluster, recording: Recording) {
    this.#cluster = cluster;
    this.#recording = recording;
    this.#offsets = recording.lines('Log end offset and high watermark on the leader', 'records');
    this.#isrSize = recording.lines('ISR size', 'replicas', 'steps');
    this.#loops = cluster.brokers.map(({ id }) => this.#poll(id));
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#loops);
  }

  async #poll(id: number): Promise<void> {
    while (!this.#isStopped) {
      const info = await this.#describe(id).catch(() => undefined);
      if (info !== undefined) this.#record(id, info);
      await new Promise((resolve) => setTimeout(resolve, everyMs));
    }
  }

  async #describe(id: number): Promise<PartitionInfo | undefined> {
    const node = this.#cluster.node(id);
    if (!node.isRunning) return undefined;
    const client = this.#clients.get(id) ?? (await this.#cluster.clientLimitedTo(node));
    this.#clients.set(id, client);
    return partitionInfo(client, this.#cluster.target);
  }

  #record(node: number, info: PartitionInfo): void {
    const progress = info.progress.find((replica) => replica.nodeId === node);
    if (progress === undefined || info.leader !== node) return;
    const { logEndOffset, highWatermark } = progress;
    const sample = {
      atMs: this.#recording.elapsedMs,
      node,
      logEnd: Number(logEndOffset),
      watermark: Number(highWatermark),
      isr: info.isr,
    };
    this.samples.push(sample);
    this.#recording.point(this.#offsets, `log end, node ${node}`, sample.logEnd);
    this.#recording.point(this.#offsets, `high watermark, node ${node}`, sample.watermark);
    this.#recording.point(this.#isrSize, `seen by node ${node}`, info.isr.length);
  }
}
