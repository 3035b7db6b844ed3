/**
 * How the files that a process may have open are shared. Connections are files too, and a log that cannot open
 * its next segment ends the node: so the listeners take fewer where the limit is low, and leave the logs theirs.
 * Busy logs get half, connections about a third; the rest is for stores, dials and what is open for a moment.
 */
import { limits } from '../../proto/model/limits.ts';
import type { GrpcServerLimits } from '../../proto/rpc/grpc/server.ts';
import { defaultHttpBounds, type HttpBounds } from '../listeners/http/http-server.ts';
import { defaultLogLimits, type LogLimits } from '../storage/log-config.ts';

/** From so many on every bound is its default. */
const ampleFiles = 16_384;

export interface OpenFileShares {
  readonly logs: Partial<LogLimits>;
  readonly rpc: GrpcServerLimits;
  readonly link: { readonly maxConnections: number; readonly maxConnectionsPerAddress: number };
  readonly http: HttpBounds;
}

/** By the text of `/proc/self/limits`; where that tells nothing, the defaults hold. */
export function shareOpenFiles(processLimits: string): OpenFileShares {
  const told = /^Max open files +(\d+)/m.exec(processLimits)?.[1];
  const part = Math.min(1, Number(told ?? ampleFiles) / ampleFiles);
  const scaled = (most: number): number => Math.ceil(most * part);
  const connections = (most: number, ofAddress: number) => ({
    maxConnections: scaled(most),
    maxConnectionsPerAddress: Math.min(ofAddress, scaled(most / 2)),
  });
  const rpc = connections(limits.maxRpcConnections, limits.maxRpcConnectionsPerAddress);
  const http = connections(
    defaultHttpBounds.maxConnections,
    defaultHttpBounds.maxConnectionsPerAddress,
  );
  return {
    logs: {
      maxIdleHandles: scaled(defaultLogLimits.maxIdleHandles),
      ...(told === undefined ? {} : { maxLoadedLogs: Math.floor(Number(told) / 2) }),
    },
    rpc: {
      maxConnections: rpc.maxConnections,
      maxConnectionsPerAddress: rpc.maxConnectionsPerAddress,
    },
    link: connections(limits.maxLinkConnections, limits.maxLinkConnectionsPerAddress),
    http: { ...defaultHttpBounds, ...http },
  };
}
