/**
 * Runs inside each node of a lesson, and tells the lesson over IPC what the node logs and how its
 * partitions change. IPC keeps working when the node is cut off from the network.
 *
 * State is reported before each logged event, whenever a leader appends or commits, and after each
 * flush. A replay therefore shows a cause no later than its effect on another node or a client.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { RunningNode } from '../../../../broker/main/node.ts';
import type { NodeRuntime } from '../../../../broker/main/node-runtime.ts';
import type { FileHandle, FileSystem } from '../../../../broker/storage/disk/file-system.ts';
import type { LogFields, Logger } from '../../../../proto/runtime/logger.ts';
import { sharedNow } from '../../../lib/open-loop.ts';
import type { NodeReport } from '../../recorder/cluster-recorder.ts';
import { type LoggedEvent, loggedEvent, NodeStates } from '../../recorder/node-states.ts';

/** The message with which a lesson slows a node's disk, or restores it with 0. */
export interface DiskCommand {
  readonly flushDelayMs: number;
}

/** Catches the other changes, such as a follower that learns the high watermark. */
const sampleEveryMs = 10;

export class NodeReporter {
  readonly #subscribed = new WeakSet<object>();
  #watched: { readonly node: RunningNode; readonly states: NodeStates } | undefined;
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
    this.#watched = { node, states: new NodeStates(node) };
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
        this.#report(loggedEvent(name, message, fields));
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
    const states = this.#watched?.states.changes() ?? [];
    this.#subscribe();
    if (states.length === 0 && event === undefined) return;
    // The callback swallows the error that follows the lesson's exit.
    process.send?.({ timeMs, states, event } satisfies NodeReport, () => undefined);
  }

  #subscribe(): void {
    for (const replica of this.#watched?.node.broker?.replicaManager?.replicas() ?? []) {
      if (this.#subscribed.has(replica)) continue;
      this.#subscribed.add(replica);
      replica.subscribers.add({ inFlightBytes: 0, notify: () => this.#report() });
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
