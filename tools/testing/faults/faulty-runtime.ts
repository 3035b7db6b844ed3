/** A `NodeRuntime` that lets an unmodified in-process node be paused and killed, on a test network. */

import type { NodeConfig } from '../../../broker/config/node-settings.ts';
import { type NodeRuntime, type ProcessRuntime } from '../../../broker/main/node-runtime.ts';
import type { FileHandle, FileSystem } from '../../../broker/storage/disk/file-system.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { outputStages } from '../../../proto/runtime/tick.ts';
import { Network } from '../network.ts';
import { withClientRelay } from './client-relay.ts';
import { GatedNetwork } from './gated-network.ts';
import { gatedRpcServer } from './gated-rpc-server.ts';
import { InputGate } from './input-gate.ts';
import { laggingReplication } from './lagging-replication.ts';

export interface FaultInjector {
  /** Suspends the node's timers and incoming traffic, like SIGSTOP. */
  pause(): void;
  resume(): void;
  /** Resets the connections of clients, now and as they arrive. They may bypass the test network. */
  refuseClients(isRefusing: boolean): void;
  /** Call before killing the node. Cuts it off, and resumes its timers so that it can close. */
  beforeKill(): void;
  /** Call after killing the node. Cancels its remaining timers and closes its files. */
  afterKill(): Promise<void>;
}

export function createFaultyRuntime(
  config: NodeConfig,
  createRuntime: (clock: Clock) => ProcessRuntime,
  links = new Network('local', 0, 'if-described'),
): {
  readonly runtime: NodeRuntime;
  readonly faults: FaultInjector;
} {
  const clock = new PausableClock(nodeClock);
  const base = createRuntime(clock);
  const gate = new InputGate();
  const network = new GatedNetwork(base, gate, links, config.nodeId);
  const files = new KillableFileSystem(base.fileSystem);
  const servers = new Set<ReturnType<ProcessRuntime['createRpcServer']>>();
  const refuseClients = (isRefusing: boolean): void => {
    for (const server of servers) server.setUnreachable(isRefusing);
  };
  const runtime: NodeRuntime = {
    ...base,
    network,
    wrapStream: laggingReplication(links, config.nodeId, clock),
    fileSystem: files.fileSystem,
    createRpcServer(isReady, identify) {
      const server = base.createRpcServer(isReady, identify);
      servers.add(server);
      return gatedRpcServer(withClientRelay(server, links, config.nodeId), gate);
    },
  };
  const faults: FaultInjector = {
    pause() {
      clock.hold();
      gate.hold();
    },
    resume() {
      clock.release();
      gate.release();
    },
    refuseClients,
    beforeKill() {
      gate.end();
      network.resetAll();
      refuseClients(true);
      clock.release();
    },
    afterKill() {
      clock.end();
      return files.end();
    },
  };
  return { runtime, faults };
}

/**
 * Timers that expire while the clock is held fire in order on release, as in a stopped process.
 * Time itself keeps advancing, so the node can detect the stall.
 */
class PausableClock implements Clock {
  readonly #clock: Clock;
  readonly #timers = new Set<Timer>();
  /** Callbacks that became due while the clock was held. */
  #due: (() => void)[] = [];
  #isHeld = false;
  #isEnded = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  now(): number {
    return this.#clock.now();
  }

  wall(): number {
    return this.#clock.wall();
  }

  after(ms: number, callback: () => void): Timer {
    if (this.#isEnded) return { cancel: () => undefined };
    let isCancelled = false;
    const inner = this.#clock.after(ms, () => {
      this.#timers.delete(inner);
      this.#call(() => {
        if (!isCancelled) callback();
      });
    });
    this.#timers.add(inner);
    return {
      cancel: () => {
        isCancelled = true;
        this.#timers.delete(inner);
        inner.cancel();
      },
    };
  }

  soon(callback: () => void): void {
    this.#clock.soon(() => this.#call(callback));
  }

  readonly stage = (callback: () => void): void =>
    outputStages(this.#clock).soon(() => this.#call(callback));

  hold(): void {
    this.#isHeld = true;
  }

  release(): void {
    this.#isHeld = false;
    const due = this.#due;
    this.#due = [];
    for (const callback of due) this.#call(callback);
  }

  /** Cancels all timers and ignores new ones, so a dead node cannot keep the process alive. */
  end(): void {
    this.#isEnded = true;
    for (const timer of this.#timers) timer.cancel();
    this.#timers.clear();
    this.#due = [];
  }

  #call(callback: () => void): void {
    if (this.#isEnded) return;
    if (this.#isHeld) this.#due.push(callback);
    else callback();
  }
}

/**
 * Does for an in-process node what the kernel does for a killed process: closes its open files.
 * Later operations never settle, so leftover tasks can neither write nor observe an error.
 */
class KillableFileSystem {
  readonly fileSystem: FileSystem;
  readonly #open = new Set<FileHandle>();
  readonly #inFlight = new Set<Promise<unknown>>();
  #isEnded = false;

  constructor(inner: FileSystem) {
    this.fileSystem = {
      open: (path, mode) => this.#run(async () => this.#track(await inner.open(path, mode))),
      list: (directory) => this.#run(() => inner.list(directory)),
      stat: (path) => this.#run(() => inner.stat(path)),
      makeDirectory: (path) => this.#run(() => inner.makeDirectory(path)),
      rename: (from, to) => this.#run(() => inner.rename(from, to)),
      remove: (path) => this.#run(() => inner.remove(path)),
      removeTree: (path) => this.#run(() => inner.removeTree(path)),
      syncDirectory: (path) => this.#run(() => inner.syncDirectory(path)),
      freeBytes: (path) => this.#run(() => inner.freeBytes(path)),
      totalBytes: (path) => this.#run(() => inner.totalBytes(path)),
      lock: (path) => this.#run(() => inner.lock(path)),
    };
  }

  /** Waits for in-flight operations first, since another node may reuse a closed descriptor. */
  async end(): Promise<void> {
    this.#isEnded = true;
    await Promise.allSettled(this.#inFlight);
    await Promise.allSettled(Array.from(this.#open, (handle) => handle.close()));
  }

  #track(handle: FileHandle): FileHandle {
    this.#open.add(handle);
    return {
      read: (target, position) => this.#run(() => handle.read(target, position)),
      tryReadInline: (target, position) =>
        this.#isEnded ? 0 : (handle.tryReadInline?.(target, position) ?? 0),
      write: (buffers, position) => this.#run(() => handle.write(buffers, position)),
      tryWriteInline: (buffers, position) =>
        this.#isEnded ? 0 : (handle.tryWriteInline?.(buffers, position) ?? 0),
      sync: () => this.#run(() => handle.sync()),
      truncate: (bytes) => this.#run(() => handle.truncate(bytes)),
      size: () => this.#run(() => handle.size()),
      close: () => this.#run(() => handle.close().finally(() => this.#open.delete(handle))),
    };
  }

  #run<Value>(operation: () => Promise<Value>): Promise<Value> {
    if (this.#isEnded) return new Promise(() => undefined);
    const running = operation().finally(() => this.#inFlight.delete(running));
    this.#inFlight.add(running);
    return running;
  }
}
