/** Starts a complete node: its roles, with authentication, the HTTP listener and Kafka's protocol. */
import type { BrokerApi } from '../api/broker-api.ts';
import type { NodeConfig } from '../config/node-settings.ts';
import { KafkaListener } from '../listeners/kafka/kafka-listener.ts';
import type { KafkaRouter } from '../listeners/kafka/router.ts';
import { createKafkaRouter } from '../listeners/kafka/routes.ts';
import { createAccessControl } from '../security/access-setup.ts';
import { type Frontends, type RunningNode, startLifecycle } from './lifecycle.ts';
import { NodeHttp, type StartConsole } from './node-http.ts';
import type { NodeRuntime } from './node-runtime.ts';

export type { RunningNode };

/**
 * Resolves once the node is listening, which may be before it is ready. `signal` cancels the wait
 * for a cluster, but not log recovery. Without `startConsole`, the node has no web console.
 */
export function startNode(
  config: NodeConfig,
  runtime: NodeRuntime,
  signal: AbortSignal,
  startConsole?: StartConsole,
): Promise<RunningNode> {
  const routerFor = (api: BrokerApi) => createKafkaRouter(api, runtime.fetchSessionBytes);
  const frontends = createFrontends(config, runtime, routerFor, startConsole);
  return startLifecycle(config, runtime, signal, frontends);
}

export function createFrontends(
  config: NodeConfig,
  runtime: NodeRuntime,
  routerFor: (api: BrokerApi) => KafkaRouter,
  startConsole: StartConsole | undefined,
): Frontends {
  return {
    createAccessControl: (cluster) => createAccessControl(config, runtime, cluster),
    listenHttp: (readiness) => NodeHttp.listen(config, runtime, readiness, startConsole),
    serveKafka(server, api, access, policyOf) {
      const listener = new KafkaListener({
        router: routerFor(api),
        partitionCount: () => api.routing.partitionCount,
        isBacklogged: (connection) => api.produce.isBacklogged(connection),
        admission: api.admission,
        logins: access.logins,
        policyOf,
        clock: runtime.clock,
        logger: runtime.logger,
      });
      server.sharePort(listener);
    },
  };
}
