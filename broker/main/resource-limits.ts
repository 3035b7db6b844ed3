/** Divides a node's memory and file descriptors among its components. */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { GrpcServerLimits } from '../../proto/rpc/grpc/server.ts';
import { withSignInRoom } from '../../proto/runtime/node/connection-limits.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { defaultHttpLimits, type HttpLimits } from '../listeners/http/http-limits.ts';
import { defaultLogLimits, type LogLimits } from '../storage/log-config.ts';

const KiB = 1024;
const MiB = 1024 * KiB;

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
  /** Producer state across all logs. Above this, it is read from the logs' snapshots on demand. */
  readonly maxProducerBytes: number;
  /** Garbage that may accumulate between full collections. */
  readonly garbageBytes: number;
}

/** Divides `memory-bytes`. The rest is for the runtime, the heap and connection queues. */
export function shareMemory(memoryBytes: number): MemoryShares {
  return {
    tailCacheBytes: Math.floor(memoryBytes / 32),
    maxUnstoredBytes: Math.floor(memoryBytes / 4),
    maxUnstoredBytesPerLog: Math.max(16 * MiB, Math.min(32 * MiB, Math.floor(memoryBytes / 8))),
    maxProducerBytes: Math.floor(memoryBytes / 2),
    garbageBytes: Math.floor(memoryBytes / 4),
  };
}

/** Assumed where the limit cannot be read. It is the lowest that Node gets on macOS. */
const defaultFileLimit = 10_240;
/** With at least this many file descriptors, the peer and HTTP ports have their full limits. */
const ampleFiles = 16_384;
/** The heap that each client connection and each open call needs, with room for everything else. */
const heapPer = { connection: 64 * KiB, call: 32 * KiB };

export interface OpenFileShares {
  readonly logs: Pick<LogLimits, 'maxOpenFiles' | 'maxLoadedLogs' | 'maxIdleHandles'>;
  readonly rpc: Required<
    Pick<GrpcServerLimits, 'maxConnections' | 'maxConnectionsPerAddress' | 'maxCalls'>
  >;
  readonly link: { readonly maxConnections: number; readonly maxConnectionsPerAddress: number };
  readonly http: HttpLimits;
}

/**
 * The one budget for a node's file descriptors. The peer port, the HTTP port and a reserve for the
 * stores, outgoing connections and short-lived files come first, so that clients and logs cannot
 * starve them. Clients get two thirds of the rest, because they would be refused where logs only
 * wait. Logs get what remains.
 */
export function shareOpenFiles(
  config: Pick<NodeConfig, 'maxConnections' | 'maxConnectionsPerAddress'>,
  heapBytes: number,
  fileLimit = defaultFileLimit,
): OpenFileShares {
  const scaled = (max: number): number => Math.ceil(max * Math.min(1, fileLimit / ampleFiles));
  const port = (max: number, perAddress: number) => ({
    maxConnections: scaled(max),
    maxConnectionsPerAddress: Math.min(perAddress, scaled(max / 2)),
  });
  const link = port(limits.maxLinkConnections, limits.maxLinkConnectionsPerAddress);
  const http = port(defaultHttpLimits.maxConnections, defaultHttpLimits.maxConnectionsPerAddress);
  const reserve = 64 + scaled(960);
  const rest = fileLimit - reserve - withSignInRoom(link.maxConnections + http.maxConnections);
  const fitting = (share: number): number => Math.max(1, Math.floor((rest * share * 8) / 9));
  if (config.maxConnections > fitting(7 / 8))
    throw new HighwaterError(
      'INVALID_CONFIG',
      `max-connections is ${config.maxConnections}, but the limit of ${fileLimit} file descriptors has room for ${fitting(7 / 8)}; lower the setting, or raise the limit with "ulimit -Hn"`,
    );
  const maxConnections =
    config.maxConnections || Math.min(fitting(2 / 3), Math.floor(heapBytes / heapPer.connection));
  const maxOpenFiles = Math.max(1, rest - withSignInRoom(maxConnections));
  return {
    logs: {
      maxOpenFiles,
      maxLoadedLogs: maxOpenFiles,
      maxIdleHandles: scaled(defaultLogLimits.maxIdleHandles),
    },
    rpc: {
      maxConnections,
      maxConnectionsPerAddress: config.maxConnectionsPerAddress || Number.POSITIVE_INFINITY,
      maxCalls: Math.max(limits.maxRpcCalls, Math.floor(heapBytes / heapPer.call)),
    },
    link,
    http: { ...defaultHttpLimits, ...http },
  };
}

/** Reports file descriptors as all used during a shortage, and otherwise as unused: the budget limits them. */
export function descriptorUsage(fileLimit: number | undefined, isShort: boolean): LimitUsage {
  const max = fileLimit ?? defaultFileLimit;
  return {
    limit: 'file-descriptors',
    scope: 'node',
    unit: 'file descriptors, or its machine has none left',
    used: isShort ? max : 0,
    max,
    fix: 'raise "ulimit -Hn" and restart it, or raise the sysctl fs.file-max',
  };
}
