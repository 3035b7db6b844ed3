/**
 * Answers an operator's requests about this node's process, and relays those about other nodes over
 * the peer links. It works without a registration or a quorum, which is when it is needed most.
 * The broker that received the request has authorized it.
 */
import type {
  DescribeNodeRequest,
  DescribeNodeResponse,
  RaftDescription,
  SetLogLevelRequest,
  SetLogLevelResponse,
} from '../../proto/generated/highwater/v1/admin.ts';
import { PeerClient, type PeerClientOptions, serveMethod } from '../../proto/link/calls.ts';
import { nodeMethods } from '../../proto/link/methods.ts';
import { acceptRequests } from '../../proto/link/requests.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type LimitUsage, limitFindings } from '../../proto/model/limits/limit-usage.ts';
import { allBrokers } from '../../proto/model/settings/broker-settings.ts';
import type { SettingDescription } from '../../proto/model/settings/setting.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import { type Logger, type LogThreshold, logLevels } from '../../proto/runtime/logger.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { DistanceCheck } from './distance-check.ts';
import type { NodeReadiness } from './readiness.ts';

interface LocalController {
  readonly forks: { readonly problem: string | undefined };
  readonly image: MetadataImage;
  readonly quorum: {
    readonly status: Omit<RaftDescription, 'voters'> & { readonly voters: readonly PeerAddress[] };
  };
  readEvents(
    fromSequence: number,
    limit: number,
  ): Pick<DescribeNodeResponse, 'events' | 'nextEvent'>;
}

interface NodeAgentOptions extends PeerClientOptions {
  readonly config: NodeConfig;
  readonly version: string;
  readonly logThreshold: LogThreshold;
  readonly auditLogger?: Logger;
  readonly readiness: NodeReadiness;
  readonly controller: LocalController | undefined;
  brokerImage(): MetadataImage | undefined;
  limitUsage(): readonly LimitUsage[];
  /** Returns undefined while the node is starting. */
  metrics(hideNames: boolean): Promise<string> | undefined;
}

const eventsPerPage = 1_000;

export class NodeAgent {
  /** The start-up settings, in which `log-level` always shows the level in effect. */
  readonly settings: readonly SettingDescription[];
  readonly #options: NodeAgentOptions;
  readonly #peers: PeerClient;
  readonly #distance: DistanceCheck;

  constructor(options: NodeAgentOptions) {
    this.#options = options;
    this.#peers = new PeerClient(options);
    this.#distance = new DistanceCheck({
      ...options,
      roundTrips: options.endpoint.roundTrips,
      isVoter: (node) => this.#image().voters.some(({ nodeId }) => nodeId === node),
    });
    this.settings = options.config.described.map((setting) =>
      setting.name === 'log-level' ? followLevel(setting, options.logThreshold) : setting,
    );
    const calls = new Map([
      serveMethod(nodeMethods.describeNode, (request) => this.#describeSelf(request)),
      serveMethod(nodeMethods.setLogLevel, (request) =>
        Promise.resolve(this.#setOwnLevel(request)),
      ),
    ]);
    acceptRequests(options.endpoint, 'node', () => ({ calls }), options);
  }

  async describe(request: DescribeNodeRequest, timeoutMs: number): Promise<DescribeNodeResponse> {
    const peer = this.#findPeer(request.nodeId);
    if (peer === undefined) return this.#describeSelf(request);
    return this.#peers.call(peer, nodeMethods.describeNode, request, timeoutMs);
  }

  async setLogLevel(request: SetLogLevelRequest, timeoutMs: number): Promise<SetLogLevelResponse> {
    const peer = this.#findPeer(request.nodeId);
    if (peer === undefined) return this.#setOwnLevel(request);
    return this.#peers.call(peer, nodeMethods.setLogLevel, request, timeoutMs);
  }

  async #describeSelf(request: DescribeNodeRequest): Promise<DescribeNodeResponse> {
    const { config, version, clock, readiness, logThreshold, controller } = this.#options;
    const { withSettings, withMetrics, hideNames, eventsFrom } = request;
    const metrics = withMetrics ? await this.#options.metrics(hideNames) : '';
    if (metrics === undefined)
      throw new HighwaterError(
        'OVERLOADED',
        `node ${config.nodeId} is starting and has no metrics yet`,
      );
    const raft = controller?.quorum.status;
    return {
      nodeId: config.nodeId,
      version,
      timeMs: Math.round(clock.wall()),
      notReadyReasons: readiness.reasons,
      voteRepair: readiness.voteRepair,
      metadataFork: controller?.forks.problem,
      logLevel: logThreshold.level,
      knownNodes: [...new Set([config, ...this.#knownPeers()].map(({ nodeId }) => nodeId))],
      raft: raft && { ...raft, voters: raft.voters.map(({ nodeId }) => nodeId) },
      settings: withSettings ? [...this.settings, ...this.#dynamicSettings()] : [],
      metrics,
      events: [],
      ...(eventsFrom !== undefined && controller?.readEvents(eventsFrom, eventsPerPage)),
      hidesNames: hideNames,
      roundTrips: this.#options.endpoint.roundTrips.connected(),
      shortTimeouts: this.#distance.shortTimeouts,
      limits: limitFindings(config.nodeId, this.#options.limitUsage(), { hideNames }),
    };
  }

  #setOwnLevel({ level, validateOnly }: SetLogLevelRequest): SetLogLevelResponse {
    const { config, logThreshold, logger, auditLogger = logger } = this.#options;
    const to = level === 'reset' ? config.logLevel : logLevels.find((known) => known === level);
    if (to === undefined)
      throw new HighwaterError(
        'INVALID_CONFIG',
        `invalid log level ${JSON.stringify(level.slice(0, 40))}; expected ${logLevels.join(', ')} or reset`,
      );
    const from = logThreshold.level;
    if (validateOnly !== true && to !== from) {
      logThreshold.level = to;
      auditLogger.info('log-level-changed', 'The log level was changed until the next restart.', {
        from,
        to,
      });
    }
    return { logLevel: logThreshold.level };
  }

  #dynamicSettings(): SettingDescription[] {
    const { brokerConfigs } = this.#image();
    const values = new Map(
      [allBrokers, this.#options.config.nodeId].flatMap((id) => [...(brokerConfigs.get(id) ?? [])]),
    );
    return Array.from(values, ([name, value]) => ({
      name,
      value,
      isDefault: false,
      description: '',
    }));
  }

  /** Returns undefined for this node, and throws UNKNOWN_BROKER for one that it does not know. */
  #findPeer(node: NodeId | undefined): PeerAddress | undefined {
    const self = this.#options.config.nodeId;
    if (node === undefined || node === self) return undefined;
    const peer = this.#knownPeers().find(({ nodeId }) => nodeId === node);
    if (peer !== undefined) return peer;
    throw new HighwaterError(
      'UNKNOWN_BROKER',
      `broker ${self} knows no node ${node}; run "highwater cluster describe" to list them`,
    );
  }

  /** Brokers come first, because a registration has a newer address than a voter's entry. */
  #knownPeers(): PeerAddress[] {
    const { controller, config } = this.#options;
    const { brokers, voters } = this.#image();
    const sources = [voters, controller?.quorum.status.voters ?? [], config.quorum];
    return [
      ...Array.from(brokers.values(), ({ nodeId, peerHost: host, peerPort: port }) => ({
        nodeId,
        host,
        port,
      })),
      ...(sources.find(({ length }) => length > 0) ?? []),
    ];
  }

  /** The node's latest metadata, however old it is. */
  #image(): MetadataImage {
    const ofBroker = this.#options.brokerImage() ?? emptyImage;
    const ofController = this.#options.controller?.image ?? emptyImage;
    return ofBroker.revision >= ofController.revision ? ofBroker : ofController;
  }
}

function followLevel(setting: SettingDescription, threshold: LogThreshold): SettingDescription {
  return {
    ...setting,
    get value() {
      return threshold.level;
    },
    get isDefault() {
      return setting.isDefault && threshold.level === setting.value;
    },
  };
}
