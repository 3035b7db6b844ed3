/** Assembles the web console's data sources: the live feed and the pool of cluster clients. */

import type { Client } from '../../client/index.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import { formatHostPort } from '../../proto/model/host-port.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { ControllerLinks } from '../cluster/controller-links.ts';
import { ConsumerLagMeter } from '../metrics/group-metrics.ts';
import type { ClusterStatus, NodeView } from '../metrics/node-view.ts';
import type { Certificates, NodeCertificates } from '../security/certificates.ts';
import { ClientPool, type ConsoleUser } from './client-pool.ts';
import { EventFollower } from './event-follower.ts';
import { LiveFeed } from './live-feed.ts';
import { PeerTelemetry, readLocalTelemetry } from './telemetry.ts';

export interface ConsoleBackendOptions {
  readonly node: NodeView;
  readonly endpoint: LinkEndpoint;
  readonly logger: Logger;
  readonly certificates: NodeCertificates | undefined;
  /** The configured voters, used until the metadata lists the real ones. */
  readonly quorum: readonly PeerAddress[];
  /** The address of this node's console, for links from other nodes. Empty if it is disabled. */
  readonly address: string;
  connect(
    brokers: readonly string[],
    user?: ConsoleUser,
    certificates?: Certificates,
  ): Promise<Client>;
}

export interface ConsoleBackend {
  readonly feed: LiveFeed;
  readonly telemetry: PeerTelemetry;
  readonly clients: ClientPool;
  close(): Promise<void>;
}

/** The controller's long poll of a second, and one round trip. */
const readEventsTimeoutMs = 2_000;

export function createConsoleBackend(options: ConsoleBackendOptions): ConsoleBackend {
  const { node, endpoint, logger, certificates, quorum, address } = options;
  const { nodeId, clock } = node;
  const links = new ControllerLinks({
    endpoint,
    controllers: quorum,
    clock,
    logger,
    onDown: () => undefined,
    onActive: () => undefined,
  });
  const readLocal = () => readLocalTelemetry(node, address);
  const telemetry = new PeerTelemetry({
    nodeId,
    endpoint,
    clock,
    logger,
    readLocal,
    lagMeter: new ConsumerLagMeter(node),
  });
  const events = new EventFollower({
    activeController: () => node.cluster().controller,
    term: () => node.cluster().term,
    read: (controller, request) => {
      const { voters } = node.cluster().image;
      links.setControllers(voters.length > 0 ? voters : quorum);
      return links.call(controller, controlMethods.readEvents, request, readEventsTimeoutMs);
    },
  });
  const view = (): ClusterStatus => {
    const status = node.cluster();
    events.observeQuorum(nodeId, status, clock.wall());
    return status;
  };
  // Also notices an outage while no console is open.
  node.watchImages(view);
  const feed = new LiveFeed({ nodeId, clock, telemetry, events, view });
  const clients = new ClientPool({
    clock,
    certificates,
    connect: (user, current) => options.connect(bootstrapBrokers(node), user, current),
  });
  return {
    feed,
    telemetry,
    clients,
    close() {
      links.close();
      feed.close();
      return clients.close();
    },
  };
}

/** The addresses of all unfenced brokers, this node first. */
function bootstrapBrokers(node: NodeView): string[] {
  return [...node.cluster().image.brokers.values()]
    .filter(({ state }) => state !== 'fenced')
    .sort((a, b) => Number(b.nodeId === node.nodeId) - Number(a.nodeId === node.nodeId))
    .map(formatHostPort);
}
