/**
 * Runs inside each node of a lesson, and tells the lesson over IPC what the node logs and how its
 * partitions change. IPC keeps working when the node is cut off from the network.
 *
 * State is reported before each logged event, whenever a leader appends or commits, and after each
 * flush. A replay therefore shows a cause no later than its effect on another node or a client.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { sharedNow } from '../../../client/cli/load/open-loop.ts';
import type { PartitionState, ReplicaState } from '../../../proto/console/lessons.ts';
import { partitionMinIsr } from '../../../proto/metadata/eligibility.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import type { FileHandle, FileSystem } from '../../../proto/runtime/file-system.ts';
import type { LogFields, Logger } from '../../../proto/runtime/logger.ts';
import type { RunningNode } from '../../main/node.ts';
import type { NodeRuntime } from '../../main/node-runtime.ts';

/** A line of the node's log. Only text and numbers are kept of its fields. */
export interface LoggedEvent {
  readonly name: string;
  readonly message: string;
  readonly fields: Readonly<Record<string, string>>;
}

type NodeState = Omit<PartitionState, 'atMs' | 'cluster'> | Omit<ReplicaState, 'atMs' | 'cluster'>;

export interface NodeReport {
  /** In `sharedNow` time. */
  readonly timeMs: number;
  /** The states that have changed since the last report. */
  readonly states: readonly NodeState[];
  readonly event?: LoggedEvent | undefined;
}

/** The message with which a lesson slows a node's disk, or restores it with 0. */
export interface DiskCommand {
  readonly flushDelayMs: number;
}

/** Catches the other changes, such as a follower that learns the high watermark. */
const sampleEveryMs = 10;

export class NodeReporter {
  /** The last reported state of each partition and replica, as JSON. */
  readonly #reported = new Map<string, string>();
  readonly #subscribed = new WeakSet<object>();
  #reportedImage: MetadataImage | undefined;
  #node: RunningNode | undefined;
  #flushDelayMs = 0;

  /** Returns a runtime whose log is reported, and whose disk the lesson can slow down. */
  instrument(runtime: NodeRuntime): NodeRuntime {
    process.on('message', ({ flushDelayMs }: Partial<DiskCommand>) => {
      this.#flushDelayMs = flushDelayMs ?? this.#flushDelayMs;
    });
    const fileSystem = withOverrides<FileSystem>(runtime.fileSystem, {
      open: async (path, mode) => this.#instrumentFile(await runtime.fileSystem.open(path, mode)),
    });
    return { ...runtime, fileSystem, logger: this.#reporting(runtime.logger) };
  }

  watch(node: RunningNode): void {
    this.#node = node;
    setInterval(() => this.#report(), sampleEveryMs).unref();
  }

  #instrumentFile(file: FileHandle): FileHandle {
    return withOverrides(file, {
      sync: async () => {
        if (this.#flushDelayMs > 0) await delay(this.#flushDelayMs);
        await file.sync();
        // By then the log has learned of the flush, and no other node has yet.
        process.nextTick(() => this.#report());
      },
    });
  }

  #reporting(logger: Logger): Logger {
    const at =
      (level: 'debug' | 'info' | 'warn') => (name: string, message: string, fields?: LogFields) => {
        logger[level](name, message, fields);
        // When many partitions change at once, most of their events are logged at this level.
        if (level === 'debug' && fields?.['topic'] === undefined) return;
        const simple = Object.entries(fields ?? {}).flatMap(([key, value]): [string, string][] =>
          typeof value === 'string' || typeof value === 'number' ? [[key, String(value)]] : [],
        );
        this.#report({ name, message, fields: Object.fromEntries(simple) });
      };
    return withOverrides(logger, {
      debug: at('debug'),
      info: at('info'),
      warn: at('warn'),
      with: (fields) => this.#reporting(logger.with(fields)),
    });
  }

  #report(event?: LoggedEvent): void {
    const timeMs = sharedNow();
    const states = [...this.#partitionStates(), ...this.#replicaStates()].filter((state) => {
      const [key, json] = [`${state.kind} ${state.partition}`, JSON.stringify(state)];
      const hasChanged = this.#reported.get(key) !== json;
      this.#reported.set(key, json);
      return hasChanged;
    });
    if (states.length === 0 && event === undefined) return;
    // The callback swallows the error that follows the lesson's exit.
    process.send?.({ timeMs, states, event } satisfies NodeReport, () => undefined);
  }

  /** The newer of the metadata that the node's two roles have. */
  get #image(): MetadataImage | undefined {
    const [broker, controller] = [this.#node?.broker?.image, this.#node?.controller?.image];
    return (broker?.revision ?? -1) > (controller?.revision ?? -1) ? broker : controller;
  }

  #partitionStates(): NodeState[] {
    const image = this.#image;
    if (image === this.#reportedImage) return [];
    this.#reportedImage = image;
    const states: NodeState[] = [];
    image?.topics.forEach((topic) => {
      if (topic.isInternal) return;
      topic.partitions.forEach((state) => {
        const { leader = null, leaderEpoch, partitionEpoch, replicas, isr, elr } = state;
        states.push({
          kind: 'partition',
          partition: `${topic.name}/${state.partition}`,
          minInsyncReplicas: partitionMinIsr(topic, state),
          leader,
          leaderEpoch,
          partitionEpoch,
          replicas,
          isr,
          elr,
        });
      });
    });
    return states;
  }

  *#replicaStates(): Iterable<NodeState> {
    for (const replica of this.#node?.broker?.replicaManager?.replicas() ?? []) {
      const topic = this.#image?.topics.get(replica.topicId);
      if (topic === undefined || topic.isInternal) continue;
      if (!this.#subscribed.has(replica))
        replica.addSubscriber({ inFlightBytes: 0, notify: () => this.#report() });
      this.#subscribed.add(replica);
      yield {
        kind: 'replica',
        partition: `${topic.name}/${replica.partition}`,
        node: replica.nodeId,
        leadingEpoch: replica.leadership?.epoch ?? null,
        isrSize: replica.isrSize,
        logEnd: replica.logEndOffset,
        storedEnd: replica.storedOffset,
        watermark: replica.highWatermark,
        epochs: replica.log.history.map(({ epoch, startOffset }) => [epoch, startOffset]),
      };
    }
  }
}

/** Replaces some methods of an object. The others stay bound to it, so private fields work. */
function withOverrides<Target extends object>(target: Target, overrides: Partial<Target>): Target {
  return new Proxy(target, {
    get(_, key) {
      const member: unknown = Reflect.get(overrides, key) ?? Reflect.get(target, key);
      return typeof member === 'function' ? (member.bind(target) as unknown) : member;
    },
  });
}
