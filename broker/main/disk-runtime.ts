/** The runtime of a node on real disks. It alone needs LMDB, a file lock and worker threads. */

import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Clock } from '../../proto/runtime/clock.ts';
import { lmdbKeyValueOpener } from '../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { fileDescriptorLimit } from '../metrics/file-descriptors.ts';
import { InspectionThreads } from '../storage/compression/node/inspection-threads.ts';
import { nodeFileSystem } from '../storage/disk/node-file-system.ts';
import { createProcessRuntime, type Environment, type ProcessRuntime } from './node-runtime.ts';

export function createNodeRuntime(
  config: NodeConfig,
  environment: Environment = {},
  clock: Clock = nodeClock,
): ProcessRuntime {
  const threads = environment['UV_THREADPOOL_SIZE'];
  return createProcessRuntime(config, environment, {
    clock,
    fileSystem: nodeFileSystem({
      // libuv uses one thread if the value is not a number.
      threadPoolSize: threads === undefined ? undefined : Number.parseInt(threads, 10) || 1,
      maxInlineBytes: config.inlineWriteBytes,
    }),
    // A stalled commit stops the node after the same time as a stalled log flush.
    keyValue: lmdbKeyValueOpener({ clock, flushTimeoutMs: 2 * config.diskStallMs }),
    bootId: bootId(),
    absolutePath: (path) => resolve(path),
    fileLimit: fileDescriptorLimit(),
    inspectionWorker: new InspectionThreads(),
  });
}

/** Empty if unavailable, in which case every unclean shutdown is treated as a power loss. */
function bootId(): string {
  try {
    return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim();
  } catch {
    return '';
  }
}
