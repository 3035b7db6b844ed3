/**
 * `NodeRuntime` is everything that a node needs from its environment: clock, disk, network and logging.
 * `createProcessRuntime` builds the real one around a machine's storage. The simulator has its own.
 */

import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { getHeapStatistics } from 'node:v8';
import type { SnapshotSizes } from '../../controller/raft/timing.ts';
import type { StreamWrapper } from '../../proto/link/link-endpoint.ts';
import {
  createTcpNetwork,
  type LinkCredentials,
  type TcpNetworkOptions,
} from '../../proto/link/node/tcp-network.ts';
import type { WireNetwork } from '../../proto/link/wire.ts';
import type { AuthenticateCall } from '../../proto/rpc/grpc/admission.ts';
import type { SchemaFiles } from '../../proto/rpc/grpc/descriptor-index.ts';
import { GrpcServer, type GrpcServerOptions } from '../../proto/rpc/grpc/server.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { KeyValueOpener } from '../../proto/runtime/key-value.ts';
import type { Logger, LogThreshold } from '../../proto/runtime/logger.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import { packagePath, packageVersion } from '../../proto/runtime/node/package-files.ts';
import { pinoLogger } from '../../proto/runtime/node/pino-logger.ts';
import type { ReloadableTls } from '../../proto/runtime/node/tls.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { RpcServer } from '../../proto/runtime/rpc.ts';
import { withFormatCheck } from '../backup/bucket-check.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import type { InternalTopic } from '../coordinator/runtime/coordinator-runtime.ts';
import { createHttpServer, type HttpServer } from '../listeners/http/http-server.ts';
import type { Authenticator } from '../security/authenticator.ts';
import { isSharedWithClients } from '../security/certificate-check.ts';
import {
  type Certificates,
  httpTls,
  listenerTls,
  type NodeCertificates,
  namedListenerTls,
  openCertificates,
} from '../security/certificates.ts';
import type { InspectionWorker } from '../storage/compression/batch-inspector.ts';
import type { FileSystem } from '../storage/disk/file-system.ts';
import type { LogLimits } from '../storage/log-config.ts';
import type { ObjectStore } from '../tiering/object-store/object-store.ts';
import { openObjectStore } from '../tiering/object-store/open.ts';
import type { TieringLimits } from '../tiering/tiering-context.ts';
import { shareOpenFiles } from './resource-limits.ts';

export interface NodeRuntime {
  readonly clock: Clock;
  readonly random: Random;
  readonly fileSystem: FileSystem;
  readonly keyValue: KeyValueOpener;
  readonly logger: Logger;
  readonly logThreshold: LogThreshold;
  /** The versions of Highwater and Node.js. */
  readonly version: string;
  /** Replaces `logger` for the audit log, which a higher log level must not suppress. */
  readonly auditLogger?: Logger;
  /** Replaces the configured authentication, for simulated clients that carry no real credentials. */
  readonly authenticator?: Authenticator | undefined;
  readonly network: WireNetwork;
  /** Lets a test cluster hold up one kind of stream. */
  readonly wrapStream?: StreamWrapper;
  /** `isReady` backs the health service, the only one open to unauthenticated clients. */
  createRpcServer(isReady: () => boolean, authenticate?: AuthenticateCall): RpcServer;
  createHttpServer(): HttpServer;
  /** The kernel's boot ID. If it has changed, unflushed data in the page cache was lost. */
  readonly bootId: string;
  /** The limit of the JavaScript heap. A small one lowers the limits on client state. */
  readonly heapBytes?: number;
  /** The budget for Kafka's fetch sessions. */
  readonly fetchSessionBytes?: number | undefined;
  /** The limit on the file descriptors of the process, if it is known. */
  readonly fileLimit?: number | undefined;
  /** Compresses and decompresses large batches. Without it, that happens on the event loop. */
  readonly inspectionWorker?: InspectionWorker;
  /** The bucket for tiered topics and backups. Absent without the `remote-storage` setting. */
  readonly objectStore?: ObjectStore | undefined;
  /** Overrides the limits of tiered storage, so that a simulation reaches them. */
  readonly tieringLimits?: Partial<TieringLimits> | undefined;
  /** Absent if TLS is off. */
  readonly certificates?: NodeCertificates | undefined;
  /** Resolves a path from the config. */
  absolutePath(path: string): string;
  /** Reads a file named in the config. */
  readText(path: string): string;
  /** Registers a listener to call whenever such files may have changed. */
  onReload(listener: () => void): void;
  /** Overrides log limits, to fit the machine or so that a simulation reaches them. */
  readonly logLimits?: Partial<LogLimits>;
  /** A separate random source for the logs, which keeps recorded simulation seeds stable. */
  readonly logRandom?: Random;
  /** Overrides the metadata snapshot sizes. Simulations lower this limit and the next three. */
  readonly snapshots?: SnapshotSizes;
  /** Bytes of metadata changes that a controller retains. Brokers further behind get a snapshot. */
  readonly metadataHistoryBytes?: number | undefined;
  /** Bytes above which a group coordinator's log counts as busy. */
  readonly groupBusyBytes?: number | undefined;
  /** The epoch at which a transactional producer gets a new producer ID. */
  readonly maxProducerEpoch?: number | undefined;
  /** The interval between searches for hanging transactions. */
  readonly hangingCheckMs?: number | undefined;
  /** Partitions processed per step when a broker is fenced or returns. */
  readonly partitionsAtOnce?: number | undefined;
  /** Forms a new cluster below the highest feature level, as if it had just been upgraded. */
  readonly initialFeatureLevel?: number | undefined;
  /** Adjusts a coordinator's topic before it is created. Simulations make it smaller. */
  readonly resizeInternalTopic?: ((topic: InternalTopic) => InternalTopic) | undefined;
  /** Flushes buffered log messages. */
  flushLog(): void;
}

/** The runtime of a real process. */
export interface ProcessRuntime extends NodeRuntime {
  createRpcServer(isReady: () => boolean, authenticate?: AuthenticateCall): GrpcServer;
  /** Reloads the certificates and the tokens file if they have changed. */
  reload(): void;
}

export type Environment = Readonly<Record<string, string | undefined>>;

/** The parts of a runtime that differ between real disks and storage in memory. */
type MachineParts = Pick<
  NodeRuntime,
  'clock' | 'fileSystem' | 'keyValue' | 'bootId' | 'absolutePath' | 'fileLimit' | 'inspectionWorker'
>;

export function createProcessRuntime(
  config: NodeConfig,
  environment: Environment,
  machine: MachineParts,
): ProcessRuntime {
  const logThreshold = { level: config.logLevel };
  const { logger: rootLogger, flush } = pinoLogger(logThreshold);
  const logger = rootLogger.with({ node: config.nodeId });
  const { clock, fileLimit } = machine;
  const certificates = openCertificates(config, { logger, clock, readFile: readFileSync });
  const reloadListeners = [() => certificates?.reload()];
  const tls = certificates && listenerTls(certificates, config.requiresClientCertificates);
  const heapBytes = getHeapStatistics().heap_size_limit;
  const shares = shareOpenFiles(config, heapBytes, fileLimit);
  return {
    ...machine,
    random: nodeRandom,
    objectStore: config.roles.includes('broker')
      ? config.remoteStorage && withFormatCheck(openObjectStore(config.remoteStorage, environment))
      : undefined,
    logger,
    logThreshold,
    version: `${packageVersion()}, Node ${process.version}`,
    ...(config.logLevel !== 'silent' && {
      auditLogger: pinoLogger({ level: 'info' }).logger.with({ node: config.nodeId }),
    }),
    network: createNetwork(certificates, {
      logger,
      clock,
      isSharedWithClients: isSharedWithClients(config),
      peerNames: config.tlsPeerNames,
      connectionLimits: shares.link,
    }),
    createRpcServer: (isReady, authenticate) =>
      createGrpcServer(tls, namedListenerTls(certificates, config), {
        logger,
        clock,
        isReady,
        authenticate,
        limits: shares.rpc,
      }),
    certificates,
    onReload: (listener) => reloadListeners.push(listener),
    reload() {
      for (const listener of reloadListeners) listener();
    },
    createHttpServer: () => createHttpServer(logger, shares.http, httpTls(certificates, config)),
    heapBytes,
    fetchSessionBytes: heapBytes / 16,
    logLimits: shares.logs,
    readText: (path) => readFileSync(path, 'utf8'),
    flushLog: flush,
  };
}

function createGrpcServer(
  tls: ReloadableTls | undefined,
  named: ReadonlyMap<string, ReloadableTls | undefined>,
  options: GrpcServerOptions,
): GrpcServer {
  const server = new GrpcServer({
    ...options,
    ...(tls && { tls: tls.current }),
    schema: publicSchema(),
    listeners: Array.from(named, ([name, own]) => ({ name, tls: own?.current })),
  });
  tls?.onReload((reloaded) => server.reloadTls(reloaded));
  for (const [name, own] of named) own?.onReload((reloaded) => server.reloadTls(reloaded, name));
  return server;
}

/** The .proto files that reflection serves. */
function publicSchema(): SchemaFiles {
  const directory = packagePath('proto/schema');
  const files = readdirSync(join(directory, 'highwater/v1')).map((name) => `highwater/v1/${name}`);
  // Lets tools such as grpcurl print the details of a failed call.
  files.push('google/rpc/error_details.proto');
  return { files, readText: (file) => readFileSync(join(directory, file), 'utf8') };
}

/** Peer links use mutual TLS if a CA is configured, and plaintext otherwise. */
function createNetwork(
  certificates: NodeCertificates | undefined,
  options: TcpNetworkOptions,
): WireNetwork {
  const credentials = linkCredentials(certificates?.current);
  if (credentials === undefined) return createTcpNetwork(options);
  const network = createTcpNetwork({ ...options, credentials });
  certificates?.onChange((reloaded) => {
    const next = linkCredentials(reloaded);
    if (next !== undefined) network.renew(next);
  });
  return network;
}

function linkCredentials(certificates: Certificates | undefined): LinkCredentials | undefined {
  if (certificates?.ca === undefined) return undefined;
  const { cert, key, ca } = certificates;
  return { cert, key, ca };
}
