/** Divides a node's memory and file descriptors among its components. */
import { limits } from '../../proto/model/limits.ts';
import type { GrpcServerLimits } from '../../proto/rpc/grpc/server.ts';
import { defaultHttpLimits, type HttpLimits } from '../listeners/http/http-server.ts';
import { defaultLogLimits, type LogLimits } from '../storage/log-config.ts';

const MiB = 1024 * 1024;

export interface MemoryShares {
  /**
   * Cache of recent batches across all logs. It is sized to hold what a producer has in flight to
   * one leader, so that followers are served from memory, and no more: batches must be evicted
   * before they survive two minor collections (see `v8-tuning.ts`). At twice this size, a loaded
   * node paused for 20 ms or more every second for a full mark.
   */
  readonly tailCacheBytes: number;
  /** Bytes appended but not yet stored, across all logs. Above this, writes get OVERLOADED. */
  readonly maxUnstoredBytes: number;
  readonly maxUnstoredBytesPerLog: number;
  /** Garbage that may accumulate between full collections. */
  readonly garbageBytes: number;
}

/** Divides `memory-bytes`. The rest is for the runtime, the heap and connection queues. */
export function shareMemory(memoryBytes: number): MemoryShares {
  return {
    tailCacheBytes: Math.floor(memoryBytes / 32),
    maxUnstoredBytes: Math.floor(memoryBytes / 4),
    maxUnstoredBytesPerLog: Math.max(16 * MiB, Math.min(32 * MiB, Math.floor(memoryBytes / 8))),
    garbageBytes: Math.floor(memoryBytes / 4),
  };
}

/** With at least this many file descriptors, the default connection limits apply. */
const ampleFiles = 16_384;

export interface OpenFileShares {
  readonly logs: Partial<LogLimits>;
  readonly rpc: GrpcServerLimits;
  readonly link: { readonly maxConnections: number; readonly maxConnectionsPerAddress: number };
  readonly http: HttpLimits;
}

/**
 * Divides the open-file limit found in `processLimits`, the text of `/proc/self/limits`. The
 * defaults apply if it has none.
 *
 * A log that cannot open its next segment stops the node, so under a low limit the listeners accept
 * fewer connections. Active logs get half of the descriptors and connections about a third. The
 * rest is for stores, outgoing connections and short-lived files.
 */
export function shareOpenFiles(processLimits: string): OpenFileShares {
  const fileLimit = /^Max open files +(\d+)/m.exec(processLimits)?.[1];
  const fraction = Math.min(1, Number(fileLimit ?? ampleFiles) / ampleFiles);
  const scaled = (max: number): number => Math.ceil(max * fraction);
  const connections = (max: number, perAddress: number) => ({
    maxConnections: scaled(max),
    maxConnectionsPerAddress: Math.min(perAddress, scaled(max / 2)),
  });
  const http = connections(
    defaultHttpLimits.maxConnections,
    defaultHttpLimits.maxConnectionsPerAddress,
  );
  return {
    logs: {
      maxIdleHandles: scaled(defaultLogLimits.maxIdleHandles),
      ...(fileLimit === undefined ? {} : { maxLoadedLogs: Math.floor(Number(fileLimit) / 2) }),
    },
    rpc: connections(limits.maxRpcConnections, limits.maxRpcConnectionsPerAddress),
    link: connections(limits.maxLinkConnections, limits.maxLinkConnectionsPerAddress),
    http: { ...defaultHttpLimits, ...http },
  };
}
