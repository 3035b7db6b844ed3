/**
 * The machine that a node runs on: the ports with their Node implementations, and what of them the
 * settings decide. Tests and the simulator hand a node another machine.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Rules as QuorumRules } from '../../controller/raft/core/rules.ts';
import type { SnapshotSizes } from '../../controller/raft/timing.ts';
import type { RoundRules } from '../../controller/state/core/election-round.ts';
import {
  createTcpNetwork,
  type LinkCredentials,
  type TcpNetworkOptions,
} from '../../proto/link/node/tcp-network.ts';
import type { WireNetwork } from '../../proto/link/wire.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import type { SchemaFiles } from '../../proto/rpc/grpc/descriptor-index.ts';
import { GrpcServer, type GrpcServerOptions } from '../../proto/rpc/grpc/server.ts';
import type { ReloadableTls, ServerTls } from '../../proto/rpc/grpc/server-credentials.ts';
import type { AuthenticateCall } from '../../proto/rpc/grpc/strangers.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { FileSystem } from '../../proto/runtime/file-system.ts';
import type { KeyValueOpener } from '../../proto/runtime/key-value.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { LossyFileSystem } from '../../proto/runtime/lossy/lossy-file-system.ts';
import { lossyKeyValueOpener } from '../../proto/runtime/lossy/lossy-key-value.ts';
import { lmdbKeyValueOpener } from '../../proto/runtime/node/lmdb-key-value.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import { nodeFileSystem } from '../../proto/runtime/node/node-file-system.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { packagePath } from '../../proto/runtime/node/package-files.ts';
import { type LogLevel, pinoLogger } from '../../proto/runtime/node/pino-logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { RpcServer } from '../../proto/runtime/rpc.ts';
import { createHttpServer, type HttpServer } from '../listeners/http/http-server.ts';
import type { Rules as ReplicaRules } from '../replication/core/rules.ts';
import { asksClients, isSharedWithClients } from '../security/certificate-check.ts';
import {
  type Certificates,
  type NodeCertificates,
  openCertificates,
  speaksHttps,
} from '../security/certificates.ts';
import type { LogLimits } from '../storage/log-config.ts';
import { shareOpenFiles } from './resource-limits.ts';

/** The rules of the cores that can be broken, to see whether anybody notices. */
export interface NodeRules {
  readonly replica: ReplicaRules;
  readonly round: RoundRules;
  readonly quorum: QuorumRules;
}

export interface Machine {
  readonly clock: Clock;
  readonly random: Random;
  readonly fileSystem: FileSystem;
  readonly keyValue: KeyValueOpener;
  readonly logger: Logger;
  readonly network: WireNetwork;
  /** `isReady`: what it tells those who ask for its health, which is all that strangers may ask. */
  createRpcServer(isReady: () => boolean, identify?: AuthenticateCall): RpcServer;
  createHttpServer(): HttpServer;
  /** Identity of the running kernel: another one means that the page cache is gone. */
  readonly bootId: string;
  /** What the node shows and trusts; absent without TLS. */
  readonly certificates?: NodeCertificates | undefined;
  /** A path as the operator wrote it, made absolute. */
  absolutePath(path: string): string;
  /** Text of a file that the operator named. */
  readText(path: string): string;
  /** Calls back whenever such files may have changed. */
  onRenewal(look: () => void): void;
  /** Every rule holds, unless a simulation breaks one. */
  readonly rules?: NodeRules;
  /** Bounds of the logs that depend on the machine, or that a simulation makes so small that they are reached. */
  readonly logLimits?: Partial<LogLimits>;
  /** What the logs draw from, where a simulation keeps that apart so that its seeds keep their meaning. */
  readonly logRandom?: Random;
  /** Of the controllers' metadata, where a simulation makes them so small that they are reached. */
  readonly snapshots?: SnapshotSizes;
  /** Of changes that a controller keeps for brokers, where a simulation makes them so few that snapshots are sent. */
  readonly metadataHistoryBytes?: number | undefined;
  /** Beyond which a log of groups is busy, where a simulation makes it so small that it is reached. */
  readonly groupBusyBytes?: number | undefined;
  /** Of one step of a broker's fence or return, where a simulation makes them so few that there are several. */
  readonly partitionsAtOnce?: number | undefined;
  /** Writes out what was logged. */
  flushLog(): void;
}

/** The machine of a real process: its gRPC server can refuse connections, its certificates and tokens change. */
export interface NodeMachine extends Machine {
  createRpcServer(isReady: () => boolean, identify?: AuthenticateCall): GrpcServer;
  /** Looks whether the files of certificates and tokens are others, and uses them from here on. */
  renew(): void;
}

/** The machine of a real process. With `HIGHWATER_TEST_DISK=lossy` a killed one loses what was not flushed. */
export function createNodeMachine(
  settings: NodeSettings,
  environment: Readonly<Record<string, string | undefined>> = {},
  clock: Clock = nodeClock,
): NodeMachine {
  const { logger, flush } = pinoLogger(logLevel(settings));
  const node = logger.with({ node: Number(settings.get('node-id')) });
  const threads = environment['UV_THREADPOOL_SIZE'];
  const files = nodeFileSystem({
    // What is no number gives libuv one thread.
    threadPoolSize: threads === undefined ? undefined : Number.parseInt(threads, 10) || 1,
    maxInlineBytes: Number(settings.get('inline-write-bytes')),
  });
  // A commit that hangs ends the node when any other flush would.
  const flushMsMax = 2 * Number(settings.get('disk-stall-ms'));
  const stores = lmdbKeyValueOpener({ clock, flushTimeoutMs: flushMsMax });
  const isLossy = environment['HIGHWATER_TEST_DISK'] === 'lossy';
  const certificates = openCertificates(settings, node);
  const looks = [() => certificates?.renew()];
  const tls = certificates === undefined ? undefined : tlsForClients(certificates, settings);
  const shares = shareOpenFiles(kernelText('/proc/self/limits'));
  return {
    clock,
    random: nodeRandom,
    fileSystem: isLossy ? new LossyFileSystem(files) : files,
    keyValue: isLossy ? lossyKeyValueOpener(stores) : stores,
    logger: node,
    network: createNetwork(certificates, {
      logger: node,
      clock,
      isSharedWithClients: isSharedWithClients(settings),
      connectionLimits: shares.link,
    }),
    createRpcServer: (isReady, identify) =>
      createServer(tls, {
        logger: node,
        clock,
        isReady,
        authenticate: identify,
        limits: shares.rpc,
      }),
    certificates,
    onRenewal: (look) => looks.push(look),
    renew() {
      for (const look of looks) look();
    },
    createHttpServer: () =>
      createHttpServer(node, shares.http, speaksHttps(settings) ? tls : undefined),
    bootId: bootId(),
    logLimits: shares.logs,
    absolutePath: (path) => resolve(path),
    readText: (path) => readFileSync(path, 'utf8'),
    flushLog: flush,
  };
}

function logLevel(settings: NodeSettings): LogLevel {
  const level = settings.get('log-level');
  return level === 'debug' || level === 'warn' || level === 'error' || level === 'silent'
    ? level
    : 'info';
}

/** What clients are shown, on either address, and whose certificates they are asked for. */
function tlsForClients(certificates: NodeCertificates, settings: NodeSettings): ReloadableTls {
  const tlsOf = ({ certificate, key, authority }: Certificates): ServerTls => ({
    certificate,
    key,
    ...(authority === undefined || !asksClients(settings) ? {} : { clientAuthority: authority }),
  });
  return {
    get current() {
      return tlsOf(certificates.current);
    },
    onReload: (renewed) => certificates.use((found) => renewed(tlsOf(found))),
  };
}

function createServer(tls: ReloadableTls | undefined, environment: GrpcServerOptions): GrpcServer {
  const common = { ...environment, schema: publicSchema() };
  if (tls === undefined) return new GrpcServer(common);
  const server = new GrpcServer({ ...common, tls: tls.current });
  tls.onReload((renewed) => server.reloadTls(renewed));
  return server;
}

/** The .proto files that reflection serves. */
function publicSchema(): SchemaFiles {
  const directory = packagePath('proto/schema');
  const files = readdirSync(join(directory, 'highwater/v1')).map((name) => `highwater/v1/${name}`);
  return { files, readText: (file) => readFileSync(join(directory, file), 'utf8') };
}

/** Nodes prove themselves to each other; without an authority they could not, and speak plainly. */
function createNetwork(
  certificates: NodeCertificates | undefined,
  options: TcpNetworkOptions,
): WireNetwork {
  const credentials = linkCredentials(certificates?.current);
  if (credentials === undefined) return createTcpNetwork(options);
  const network = createTcpNetwork({ ...options, credentials });
  certificates?.use((renewed) => {
    const next = linkCredentials(renewed);
    if (next !== undefined) network.renew(next);
  });
  return network;
}

function linkCredentials(certificates: Certificates | undefined): LinkCredentials | undefined {
  if (certificates?.authority === undefined) return undefined;
  const { certificate, key, authority } = certificates;
  return { certificate, key, authority };
}

/** Without one a power loss cannot be told from a crash: every unclean stop counts as one. */
function bootId(): string {
  return kernelText('/proc/sys/kernel/random/boot_id').trim();
}

/** What Linux tells in a file; nothing elsewhere, or where it may not be read. */
function kernelText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}
