/**
 * The HTTP side of a node: health, metrics and the dashboard, joined to the roles behind them. Health is told from
 * the first moment: a node may wait long for the voters of a new cluster, or read long in its logs after a crash,
 * and whoever watches it would take it for dead.
 */

import { controlMethods } from '../../proto/link/control-methods.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { emptyImage } from '../../proto/metadata/image.ts';
import { formatHostPort } from '../../proto/model/host-port.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { NodeSettings } from '../../proto/model/node-settings.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import { ControllerLinks } from '../cluster/controller-links.ts';
import { checkReader, checkScraperHost, dashboardAccess } from '../listeners/http/access.ts';
import { Dashboard } from '../listeners/http/console-routes.ts';
import { serveHealth } from '../listeners/http/health.ts';
import { end, type HttpServer } from '../listeners/http/http-server.ts';
import { certificateSubjectOf } from '../listeners/http/https.ts';
import { serveMetrics } from '../listeners/http/metrics-route.ts';
import { EventFollower } from '../observability/console/event-follower.ts';
import { LiveFeed } from '../observability/console/live-feed.ts';
import { ownTelemetry } from '../observability/console/own-telemetry.ts';
import { PeerTelemetry } from '../observability/console/peer-telemetry.ts';
import { loopDelayMs, nodeMetrics } from '../observability/metrics/node-metrics.ts';
import { TrafficStats } from '../observability/metrics/traffic.ts';
import type { Authorizer } from '../security/authorizer.ts';
import { speaksHttps } from '../security/certificates.ts';
import { hostAndPort } from './addresses.ts';
import type { Machine } from './machine.ts';
import { metricsSource } from './metrics-source.ts';
import type { NodeReadiness } from './node-readiness.ts';
import type { NodeParts } from './running-node.ts';

export interface NodeHttpOptions extends NodeParts {
  readonly settings: NodeSettings;
  readonly machine: Machine;
  readonly endpoint: LinkEndpoint;
  readonly quorum: readonly PeerAddress[];
  readonly authorizer: Authorizer;
}

/** What only the roles can answer. */
const answersOfRoles: readonly string[] = ['/', '/metrics', '/api/live'];

/** Listens from its beginning on; has more to tell once the roles are there. */
export class NodeHttp {
  /** `host:port` as bound. */
  readonly address: string;
  readonly #server: HttpServer;
  #closeDashboard: () => Promise<void> = () => Promise.resolve();

  private constructor(server: HttpServer, address: string, readiness: NodeReadiness) {
    this.#server = server;
    this.address = address;
    serveHealth(server, () => readiness.reasons);
    for (const path of answersOfRoles)
      server.route(path, (_request, response) =>
        end(response, 503, `the node is starting: ${readiness.reasons.join(', ')}\n`),
      );
  }

  /** Resolves once it listens. */
  static async listen(
    settings: NodeSettings,
    machine: Machine,
    readiness: NodeReadiness,
  ): Promise<NodeHttp> {
    const at = hostAndPort(settings.get('http-listen') ?? '');
    const server = machine.createHttpServer();
    const port = await server.listen(at.host, at.port);
    return new NodeHttp(server, formatHostPort({ host: at.host, port }), readiness);
  }

  /** The node has its roles: there are metrics and a dashboard from here on. */
  serve(options: NodeHttpOptions): void {
    const { settings, machine, authorizer } = options;
    const metrics = nodeMetrics(metricsSource(options, machine));
    serveMetrics(this.#server, metrics, machine.clock, (request) => {
      checkScraperHost(request.headers.host, settings);
      checkReader(authorizer, request.headers, certificateSubjectOf(request));
    });
    const isOn = dashboardAccess(settings).kind === 'on';
    const told = speaksHttps(settings) ? `https://${this.address}` : this.address;
    const { dashboard, links } = createDashboard(options, isOn ? told : '');
    dashboard.serve(this.#server);
    this.#closeDashboard = () => {
      links.close();
      return dashboard.close();
    };
  }

  async close(): Promise<void> {
    await this.#closeDashboard();
    await this.#server.close();
  }
}

function createDashboard(
  options: NodeHttpOptions,
  address: string,
): { readonly dashboard: Dashboard; readonly links: ControllerLinks } {
  const { nodeId, settings, machine, endpoint, quorum, authorizer, broker, controller } = options;
  const { clock, random, logger, certificates } = machine;
  const image = (): MetadataImage => broker?.image ?? controller?.image ?? emptyImage;
  const activeController = (): NodeId | undefined =>
    broker?.source.activeController ?? controller?.quorum.status.leader;
  const term = (): number => broker?.source.term ?? controller?.quorum.status.term ?? 0;
  const links = new ControllerLinks({
    endpoint,
    controllers: quorum,
    clock,
    logger,
    onDown: () => undefined,
    onActive: () => undefined,
  });
  const traffic = broker?.traffic ?? new TrafficStats();
  const telemetry = new PeerTelemetry({
    nodeId,
    endpoint,
    clock,
    logger,
    own: () =>
      ownTelemetry({
        http: () => address,
        isReady: () => options.readiness.isReady,
        residentBytes: () => process.memoryUsage.rss(),
        loopDelayUs: () => Math.round(loopDelayMs() * 1_000),
        replicas: () => broker?.replicas() ?? [],
        traffic,
      }),
  });
  const events = new EventFollower({
    activeController,
    term,
    read: (from, request) => {
      links.setControllers(votersOf(image(), quorum));
      return links.call(from, controlMethods.readEvents, request, 2_000);
    },
  });
  const facts = () => ({
    image: image(),
    isStale: broker?.source.isStale ?? activeController() === undefined,
    controller: activeController(),
    term: term(),
  });
  const feed = new LiveFeed({ nodeId, clock, telemetry, events, facts });
  const brokers = (): string[] => {
    const all = [...image().brokers.values()].filter((one) => one.state !== 'fenced');
    all.sort((a, b) => Number(b.nodeId === nodeId) - Number(a.nodeId === nodeId));
    return all.map(formatHostPort);
  };
  const own = { clock, random, certificates, brokers };
  const dashboard = new Dashboard({ ...own, settings, authorizer, feed });
  return { dashboard, links };
}

/** The voters as committed; before anything is known, those of the settings. */
function votersOf(image: MetadataImage, quorum: readonly PeerAddress[]): readonly PeerAddress[] {
  return image.voters.length > 0 ? image.voters : quorum;
}
