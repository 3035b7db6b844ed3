/** Wires a node's HTTP listener to its health checks, its metrics and, if it is given one, a web console. */

import type { NodeId } from '../../proto/model/ids.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import { formatHostPort } from '../../proto/model/network/host-port.ts';
import type { LinkEndpoint } from '../../proto/runtime/link.ts';
import type { NodeReadiness } from '../cluster/readiness.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { fixedMetricsView, metricsAccessCheck } from '../listeners/http/access.ts';
import type { HttpServer } from '../listeners/http/http-server.ts';
import {
  coalesceScrapes,
  createScrape,
  type Scrape,
  serveHealth,
  serveMetrics,
} from '../listeners/http/monitoring-routes.ts';
import { ConsumerLagMeter } from '../metrics/group-metrics.ts';
import { nodeMetrics } from '../metrics/node-metrics.ts';
import { createNodeView, type NodeView } from '../metrics/node-view.ts';
import { PeerTelemetry, readLocalTelemetry } from '../metrics/telemetry.ts';
import type { AccessControl } from '../security/access-control.ts';
import { usesHttps } from '../security/certificates.ts';
import type { BrokerRole } from './broker-role.ts';
import type { ControllerRole } from './controller-role.ts';
import type { NodeRuntime } from './node-runtime.ts';

/** The parts of a node that its web console may use. */
export interface ConsoleHost {
  readonly server: HttpServer;
  readonly node: NodeView;
  readonly telemetry: PeerTelemetry;
  readonly config: NodeConfig;
  readonly runtime: NodeRuntime;
  readonly endpoint: LinkEndpoint;
  readonly access: AccessControl;
}

/** Adds the routes of a web console. The console uses the client, which the server does not import. */
export type StartConsole = (host: ConsoleHost) => {
  /** False if the node's settings turn the console off. Its routes then only say so. */
  readonly isEnabled: boolean;
  close(): Promise<void>;
};

export interface NodeComponents {
  readonly nodeId: NodeId;
  readonly readiness: NodeReadiness;
  readonly broker: BrokerRole | undefined;
  readonly controller: ControllerRole | undefined;
  readonly roundTrips: LinkEndpoint['roundTrips'];
  readonly limitUsage: () => readonly LimitUsage[];
}

interface NodeHttpOptions extends NodeComponents {
  readonly config: NodeConfig;
  readonly runtime: NodeRuntime;
  readonly endpoint: LinkEndpoint;
  readonly access: AccessControl;
}

export class NodeHttp {
  /** `host:port` as bound. */
  readonly address: string;
  readonly #server: HttpServer;
  readonly #startConsole: StartConsole | undefined;
  #console: ReturnType<StartConsole> | undefined;
  #renderMetrics: ReturnType<typeof coalesceScrapes> | undefined;

  private constructor(server: HttpServer, address: string, startConsole?: StartConsole) {
    this.#server = server;
    this.#startConsole = startConsole;
    this.address = address;
  }

  /** Starts listening, with only the health routes available. */
  static async listen(
    { httpListen }: NodeConfig,
    runtime: NodeRuntime,
    readiness: NodeReadiness,
    startConsole: StartConsole | undefined,
  ): Promise<NodeHttp> {
    const server = runtime.createHttpServer();
    serveHealth(server, readiness);
    const port = await server.listen(httpListen.host, httpListen.port);
    return new NodeHttp(server, formatHostPort({ host: httpListen.host, port }), startConsole);
  }

  /** Adds the metrics and console routes, once the roles exist. */
  serve(options: NodeHttpOptions): Scrape {
    const { config, runtime, endpoint, access } = options;
    const { clock, logger, certificates } = runtime;
    const node = createNodeView({ ...options, clock, certificates, audit: access.audit });
    const address = usesHttps(config) ? `https://${this.address}` : this.address;
    const telemetry = new PeerTelemetry({
      nodeId: node.nodeId,
      endpoint,
      clock,
      logger,
      readLocal: () => readLocalTelemetry(node, this.#console?.isEnabled ? address : ''),
      lagMeter: new ConsumerLagMeter(node),
    });
    const metrics = nodeMetrics(node, telemetry);
    this.#renderMetrics = coalesceScrapes(metrics, clock);
    const scrape = createScrape(metrics, clock, metricsAccessCheck(config, access));
    serveMetrics(this.#server, scrape);
    const host = { server: this.#server, node, telemetry, config, runtime, endpoint, access };
    this.#console = this.#startConsole?.(host);
    return scrape;
  }

  /** Renders the metrics for a caller that is already authorized. Undefined before `serve`. */
  metrics(hideNames: boolean): Promise<string> | undefined {
    return this.#renderMetrics?.(fixedMetricsView(hideNames));
  }

  async close(): Promise<void> {
    await this.#console?.close();
    await this.#server.close();
  }
}
