/**
 * The context in which a lesson runs: its clusters, narration, claims and recording. Closing the
 * stage closes everything opened through it, so an interrupted lesson leaves nothing behind.
 */

import { ProcessControl } from '../testing/dev/cluster-control.ts';
import { startConsoleProxy } from '../testing/dev/console-proxy.ts';
import {
  ProcessCluster,
  type ProcessClusterOptions,
  withoutSettings,
} from '../testing/process-cluster.ts';
import type { Claims } from './claims.ts';
import { followJournal, formatEvent, parseElection } from './journal.ts';
import { LessonCluster } from './lesson-cluster.ts';
import type { Recording } from './recording.ts';
import type { Story } from './story.ts';

export interface StageOptions {
  readonly story: Story;
  readonly claims: Claims;
  readonly recording: Recording;
  /** Environment variables for the node processes. */
  readonly environment: NodeJS.ProcessEnv;
}

export interface LessonClusterOptions
  extends Omit<ProcessClusterOptions, 'environment' | 'program' | 'signal'> {
  /** Labels the cluster in the narration, for lessons that start several. */
  readonly label?: string;
}

/** Generous, so that lessons also work on a busy machine. */
const readyTimeoutMs = 60_000;

export class Stage implements AsyncDisposable {
  readonly story: Story;
  readonly claims: Claims;
  readonly recording: Recording;
  readonly #environment: NodeJS.ProcessEnv;
  readonly #closers: (() => Promise<void>)[] = [];
  readonly #closed = new AbortController();

  constructor(options: StageOptions) {
    this.story = options.story;
    this.claims = options.claims;
    this.recording = options.recording;
    this.#environment = withoutSettings(options.environment);
  }

  /** Starts a cluster with a web console, and narrates its events. */
  async cluster(clusterOptions: Partial<LessonClusterOptions> = {}): Promise<LessonCluster> {
    const { label, ...options } = clusterOptions;
    const processes = await ProcessCluster.start({
      nodes: 3,
      ...options,
      environment: this.#environment,
      readyMs: readyTimeoutMs,
      signal: this.#closed.signal,
    });
    this.onClose(() => processes.stop());
    const cluster = await LessonCluster.open(processes);
    this.onClose(() => cluster.close());
    const name = label ?? 'cluster';
    const network = options.hasProxies === true ? processes.network : undefined;
    const proxy = await startConsoleProxy(new ProcessControl(processes.nodes, network), 0);
    this.onClose(() => proxy.close());
    this.story.observe(`The ${name} is up. Web console: ${proxy.address}`);
    const journal = followJournal(cluster.client, (event) => {
      const text = formatEvent(event);
      this.story.event(label === undefined ? text : `${label}: ${text}`);
      const election = parseElection(event);
      // Events arrive with a delay, so the mark uses the controller's time.
      const atMs = this.recording.elapsedMs - (Date.now() - event.timestampMs);
      if (election !== undefined)
        this.recording.mark('election', `node ${election.leader} elected`, atMs);
    });
    this.onClose(() => journal.close());
    return cluster;
  }

  /** Registers a cleanup function. If the stage is already closed, it runs immediately. */
  onClose(close: () => Promise<void>): void {
    if (this.#closed.signal.aborted) void close();
    else this.#closers.push(close);
  }

  async close(): Promise<void> {
    this.#closed.abort();
    // Close in parallel, so that a writer stuck on a dead cluster does not hold up the rest.
    await Promise.allSettled(this.#closers.splice(0).map((close) => close()));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
