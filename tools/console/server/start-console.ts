/** Starts a node's web console: its live feed, its pool of cluster clients and its routes. */

import { ControllerLinks } from '../../../broker/cluster/controller-links.ts';
import type { ConsoleHost, StartConsole } from '../../../broker/main/node-http.ts';
import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import type { ClusterStatus, NodeView } from '../../../broker/metrics/node-view.ts';
import { onBehalfOfHeader } from '../../../broker/security/authenticator.ts';
import { type Certificates, internalClientTls } from '../../../broker/security/certificates.ts';
import { anonymousToken } from '../../../broker/security/token-authenticator.ts';
import { openClient } from '../../../client/client.ts';
import { controlMethods } from '../../../proto/link/methods.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import { withHeaders } from '../../../proto/rpc/channel-headers.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import type { PeerAddress } from '../../../proto/runtime/link.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import {
  parseBasicCredentials,
  parseBearerToken,
} from '../../../proto/security/authorization-header.ts';
import { consoleAccess } from './access.ts';
import { ClientPool, type ConsoleUser } from './client-pool.ts';
import { EventFollower } from './event-follower.ts';
import { LiveFeed } from './live-feed.ts';
import { serveConsole } from './routes.ts';

/** The controller's long poll of a second, and one round trip. */
const readEventsTimeoutMs = 2_000;

/** Pass this to `startNode`. */
export const startConsole: StartConsole = (host) => {
  const { server, node, config, runtime, access } = host;
  const { clock, logger, certificates, inspectionWorker } = runtime;
  const { feed, close: closeFeed } = openFeed(host, config.quorum, logger);
  const connect = consoleClientFactory(runtime, config.allowsPlaintextPasswords);
  const clients = new ClientPool({
    clock,
    certificates,
    connect: (user, current) => connect(bootstrapBrokers(node), user, current),
  });
  serveConsole(server, { feed, clients, config, clock, access, inspectionWorker });
  return {
    isEnabled: consoleAccess(config).kind === 'on',
    close() {
      closeFeed();
      return clients.close();
    },
  };
};

/** `quorum` has the configured voters, which stand in until the metadata lists the real ones. */
export function openFeed(
  { node, telemetry, endpoint }: Pick<ConsoleHost, 'node' | 'telemetry' | 'endpoint'>,
  quorum: readonly PeerAddress[],
  logger: Logger,
): { readonly feed: LiveFeed; readonly close: () => void } {
  const { nodeId, clock } = node;
  const links = new ControllerLinks({
    endpoint,
    controllers: quorum,
    clock,
    logger,
    onDown: () => undefined,
    onActive: () => undefined,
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
  const close = (): void => {
    links.close();
    feed.close();
  };
  return { feed, close };
}

/** The addresses of all unfenced brokers, this node first. */
function bootstrapBrokers(node: NodeView): string[] {
  return [...node.cluster().image.brokers.values()]
    .filter(({ state }) => state !== 'fenced')
    .sort((a, b) => Number(b.nodeId === node.nodeId) - Number(a.nodeId === node.nodeId))
    .map(formatHostPort);
}

/** Returns a function that connects to the node's own cluster, on behalf of one of the console's users. */
export function consoleClientFactory(
  { clock, random }: Pick<NodeRuntime, 'clock' | 'random'>,
  allowPlaintextPassword = false,
) {
  return (brokers: readonly string[], user?: ConsoleUser, certificates?: Certificates) => {
    const tls = certificates && { tls: () => internalClientTls(certificates) };
    const authorization = user?.authorization;
    const headers = user === undefined ? {} : { [onBehalfOfHeader]: user.host };
    const connector = new GrpcConnector({ clock, ...tls });
    return openClient(
      {
        clock,
        random,
        measuredRoundTripMs: (address) => connector.roundTrips.msTo(address),
        isEncrypted: tls !== undefined,
        connector: {
          connect: (address, purpose) =>
            withHeaders(connector.connect(address, purpose), () => headers),
        },
      },
      {
        brokers,
        clientId: 'console',
        // Has room for a first call to a broker that is 600 ms away.
        connectTimeoutMs: 3_000,
        allowPlaintextPassword,
        // If only this node lacks a tokens file, its users must not get the node's own roles.
        ...(parseBasicCredentials(authorization) ?? {
          token: parseBearerToken(authorization) ?? anonymousToken,
        }),
      },
    );
  };
}
