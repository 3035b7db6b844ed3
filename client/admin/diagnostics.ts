/**
 * Collects the files of `highwater cluster diagnose`. Each file is fetched on its own, so that a
 * sick cluster yields whatever it still can, and every gap is recorded with its reason.
 */
import { adminService, type Setting } from '../../proto/generated/highwater/v1/admin.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { throwIfAborted } from '../../proto/runtime/abort.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { ClientContext } from '../context/client-context.ts';
import { isDenial } from '../errors.ts';
import { toClusterEvent } from './cluster-events.ts';
import { checkHealth } from './health.ts';
import { describeNode } from './node-admin.ts';

export interface Diagnostics {
  /** Text, or data to be written as JSON, by path. */
  readonly files: ReadonlyMap<string, unknown>;
  /** Why a file or folder is absent or incomplete, by path. */
  readonly missing: ReadonlyMap<string, string>;
}

/** Limits one request, so that a dead node does not use up the whole deadline. */
const maxRequestMs = 8_000;
const concurrentTopics = 8;

export class DiagnosticsCollector {
  readonly #context: ClientContext;
  readonly #deadlineMs: number;
  readonly #signal: AbortSignal;
  readonly #files = new Map<string, unknown>();
  readonly #missing = new Map<string, string>();
  readonly #visited = new Set<NodeId>();

  constructor(context: ClientContext, timeoutMs: number, signal: AbortSignal) {
    this.#context = context;
    this.#deadlineMs = context.runtime.clock.now() + timeoutMs;
    this.#signal = signal;
  }

  /** Rejects only if it is cancelled, or if the caller may not describe the cluster. */
  async collect(): Promise<Diagnostics> {
    const { brokers } = this.#context.metadata.view;
    if (brokers.size === 0)
      this.#missing.set('nodes', 'no broker has current metadata, so there may be further nodes');
    await Promise.all([
      this.#discoverNodes(),
      this.#addNodes([...brokers.keys()]),
      // A health check makes two rounds of requests.
      this.#add('health.json', () => checkHealth(this.#context, this.#limits(0.5))),
      this.#add('topics.json', () => this.#readTopics()),
    ]);
    throwIfAborted(this.#signal);
    return { files: this.#files, missing: this.#missing };
  }

  /** Finds the nodes that the client's metadata lacks, such as controller-only ones. */
  async #discoverNodes(): Promise<void> {
    try {
      await this.#addNodes((await describeNode(this.#context, {}, this.#limits())).knownNodes);
    } catch (caught) {
      if (isDenial(HighwaterError.from(caught))) throw caught;
      this.#noteFailure('nodes', caught);
    }
  }

  async #addNodes(nodes: readonly NodeId[]): Promise<void> {
    const added = nodes.filter((node) => !this.#visited.has(node));
    for (const node of added) this.#visited.add(node);
    await Promise.all(
      added.map((node) =>
        this.#addNode(node).catch((caught: unknown) => this.#noteFailure(`nodes/${node}`, caught)),
      ),
    );
  }

  async #addNode(nodeId: NodeId): Promise<void> {
    const folder = `nodes/${nodeId}`;
    const ask = (parts: object = {}) =>
      describeNode(this.#context, { nodeId, ...parts }, this.#limits());
    const { version, timeMs, notReadyReasons, logLevel, raft, roundTrips, knownNodes, hidesNames } =
      await ask();
    const isReady = notReadyReasons.length === 0;
    const time = new Date(timeMs).toISOString();
    this.#files.set(`${folder}/status.json`, {
      nodeId,
      version,
      time,
      isReady,
      notReadyReasons,
      logLevel,
      raft,
      roundTrips,
    });
    if (hidesNames)
      this.#missing.set(
        '*',
        'this user may not describe every topic, group, transactional ID and lock, so data that names them may be left out',
      );
    await Promise.all([
      this.#add(`${folder}/settings.json`, async () =>
        valuesByName((await ask({ withSettings: true })).settings),
      ),
      this.#add(`${folder}/metrics.txt`, async () => (await ask({ withMetrics: true })).metrics),
      raft && this.#add(`${folder}/events.json`, () => this.#readEvents(nodeId)),
      this.#addNodes(knownNodes),
    ]);
  }

  async #readEvents(nodeId: NodeId): Promise<unknown[]> {
    const events = [];
    let eventsFrom: number | undefined = 0;
    while (eventsFrom !== undefined) {
      const page = await describeNode(this.#context, { nodeId, eventsFrom }, this.#limits());
      events.push(...page.events.map(toClusterEvent));
      eventsFrom = page.nextEvent;
    }
    return events;
  }

  /** Describes topics from one broker's metadata until a request fails, as it does at the deadline. */
  async #readTopics(): Promise<unknown[]> {
    const { calls, metadata } = this.#context;
    if (metadata.view.brokers.size === 0)
      throw new HighwaterError('CONTROLLER_NOT_AVAILABLE', 'no broker has current metadata');
    const topics: { readonly name: string; readonly settings: object }[] = [];
    await forEachConcurrent(
      [...metadata.view.topicsByName.keys()],
      concurrentTopics,
      async (name) => {
        try {
          const topic = await calls.call(adminService.describeTopic, { name }, this.#limits());
          topics.push({
            ...topic,
            settings: valuesByName(topic.settings.filter(({ isDefault }) => !isDefault)),
          });
        } catch (caught) {
          if (HighwaterError.from(caught).code !== 'UNKNOWN_TOPIC') throw caught;
        }
      },
    ).catch((caught: unknown) => this.#noteFailure('topics.json', caught));
    return topics.sort((a, b) => a.name.localeCompare(b.name));
  }

  async #add(path: string, read: () => Promise<unknown>): Promise<void> {
    try {
      this.#files.set(path, await read());
    } catch (caught) {
      this.#noteFailure(path, caught);
    }
  }

  #noteFailure(path: string, caught: unknown): void {
    const { code, message } = HighwaterError.from(caught);
    this.#missing.set(path, `${message} [${code}]`);
  }

  /** The options for the next request, which gets `share` of its usual time. Throws if none is left. */
  #limits(share = 1) {
    const leftMs = this.#deadlineMs - this.#context.runtime.clock.now();
    if (leftMs <= 0)
      throw new HighwaterError('DEADLINE_EXCEEDED', 'the time for collecting ran out');
    return { timeoutMs: Math.ceil(share * Math.min(leftMs, maxRequestMs)), signal: this.#signal };
  }
}

function valuesByName(settings: readonly Setting[]): Record<string, string> {
  return Object.fromEntries(settings.map(({ name, value }) => [name, value]));
}
