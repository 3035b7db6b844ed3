/**
 * The context in which a lesson runs: its clusters, narration, claims and recording. Closing the
 * stage closes everything opened through it, so an interrupted lesson leaves nothing behind.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { throwIfAborted } from '../../../../proto/runtime/abort.ts';
import { packagePath } from '../../../../proto/runtime/node/package-files.ts';
import type { Choices } from '../../../console/lesson-messages.ts';
import { type ClusterControl, ProcessControl } from '../../../dev/cluster-control.ts';
import { startConsoleProxy } from '../../../dev/console-proxy.ts';
import {
  ProcessCluster,
  type ProcessClusterOptions,
  withoutSettings,
} from '../../../testing/process-cluster.ts';
import { ClusterRecorder, type NodeReport } from '../../recorder/cluster-recorder.ts';
import type { Recording } from '../../recorder/recording.ts';
import type { Story } from '../../recorder/story.ts';
import type { Claims } from './claims.ts';
import { LessonCluster } from './lesson-cluster.ts';

export interface StageOptions {
  readonly story: Story;
  readonly claims: Claims;
  readonly recording: Recording;
  readonly choices: Choices;
  /** Environment variables for the node processes. */
  readonly environment: NodeJS.ProcessEnv;
}

export interface LessonClusterOptions
  extends Pick<ProcessClusterOptions, 'nodes' | 'controllers' | 'settings' | 'network'> {
  /** Labels the cluster in the narration, for lessons that start several. */
  readonly label?: string;
}

/** Generous, so that lessons also work on a busy machine. */
const readyTimeoutMs = 60_000;

export class Stage implements AsyncDisposable {
  readonly story: Story;
  readonly claims: Claims;
  readonly recording: Recording;
  readonly choices: Choices;
  readonly #environment: NodeJS.ProcessEnv;
  readonly #clusters: LessonCluster[] = [];
  readonly #closers: (() => Promise<void>)[] = [];
  readonly #closed = new AbortController();

  constructor(options: StageOptions) {
    this.story = options.story;
    this.claims = options.claims;
    this.recording = options.recording;
    this.choices = options.choices;
    // The `highwater` executable sets the size of the thread pool itself.
    this.#environment = { UV_THREADPOOL_SIZE: '8', ...withoutSettings(options.environment) };
  }

  /** Starts a cluster with a web console, and records and narrates what happens in it. */
  async cluster({
    label = '',
    ...options
  }: Partial<LessonClusterOptions> = {}): Promise<LessonCluster> {
    const recorder = new ClusterRecorder(this.recording, this.story, label);
    const processes = await this.#startProcesses(options, recorder);
    recorder.watchNetwork(processes.network, (host) => (host === 'client' ? undefined : host));
    const cluster = await LessonCluster.open(processes, recorder, this.recording);
    this.onClose(() => cluster.close());
    this.#clusters.push(cluster);
    const proxy = await startConsoleProxy(
      withoutFaults(new ProcessControl(processes.nodes, processes.network)),
      0,
    );
    this.onClose(() => proxy.close());
    this.story.observe(
      `The ${label || 'cluster'} is up. Its own web console is at ${proxy.address}`,
    );
    return cluster;
  }

  /** Records which acknowledged records survived, and where the time of each failover went. */
  async summarize(): Promise<void> {
    for (const cluster of this.#clusters) {
      await cluster.audit();
      for (const failover of cluster.recorder.failovers()) this.recording.add(failover);
    }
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

  async #startProcesses(
    options: Partial<LessonClusterOptions>,
    recorder: ClusterRecorder,
  ): Promise<ProcessCluster> {
    throwIfAborted(this.#closed.signal);
    const directory = mkdtempSync(join(tmpdir(), 'highwater-'));
    let started: ProcessCluster | undefined;
    // A second Ctrl-C exits without waiting for `close`. The signals are sent synchronously.
    const cleanUpNow = (): void => {
      void this.close();
      for (const node of started?.nodes ?? []) void node.close('SIGKILL');
      rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
    };
    process.once('exit', cleanUpNow);
    const starting = ProcessCluster.start({
      nodes: 3,
      network: 'local',
      ...options,
      directory,
      program: packagePath('dist/tools/cli/lesson-node.js'),
      environment: this.#environment,
      readyMs: readyTimeoutMs,
      signal: this.#closed.signal,
      onMessage: (node, report) => recorder.onReport(node, report as NodeReport),
    });
    this.onClose(async () => {
      await (await starting).stop();
      process.off('exit', cleanUpNow);
    });
    started = await starting;
    return started;
  }
}

/** Removes the console's fault buttons. A fault that the lesson did not inject would go unrecorded. */
function withoutFaults(control: ClusterControl): ClusterControl {
  return {
    nodes: () => control.nodes().map((node) => ({ ...node, actions: [] })),
    http: (id) => control.http(id),
    act(id, action) {
      const message = `cannot ${action} node ${id}: it belongs to a lesson; use "highwater dev" to inject faults`;
      throw new HighwaterError('INVALID_REQUEST', message);
    },
  };
}
