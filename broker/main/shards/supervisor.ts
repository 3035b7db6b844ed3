/** Runs the shards of a machine, and serves their combined health and metrics. It carries no records. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import { whenAborted } from '../../../proto/runtime/abort.ts';
import type { NodeConfig } from '../../config/node-settings.ts';
import type { HttpCaller } from '../../listeners/http/access.ts';
import {
  type ScrapeResult,
  serveMetrics,
  serveProbes,
} from '../../listeners/http/monitoring-routes.ts';
import { sendText } from '../../listeners/http/responses.ts';
import { mergeMetrics } from '../../metrics/merge-metrics.ts';
import { MetricsRegistry } from '../../metrics/registry.ts';
import type { Environment } from '../config.ts';
import type { NodeRuntime } from '../node-runtime.ts';
import type { ShardPlan } from './layout.ts';
import { Shard } from './shard.ts';

export interface SupervisorOptions {
  readonly signal: AbortSignal;
  readonly environment: Environment;
  /** Called with the machine's addresses, once every shard has started or failed. */
  readonly onStarted: (addresses: Readonly<Record<string, string | number | number[]>>) => void;
}

/**
 * Runs the shards until the signal aborts, and returns whether all stopped cleanly. Throws if none
 * can start, or if the settings of one are wrong.
 */
export async function supervise(
  config: NodeConfig,
  plans: readonly ShardPlan[],
  runtime: NodeRuntime,
  { signal, environment, onStarted }: SupervisorOptions,
): Promise<boolean> {
  const server = runtime.createHttpServer();
  const { host } = config.httpListen;
  const http = formatHostPort({ host, port: await server.listen(host, config.httpListen.port) });
  const shards = plans.map((plan) => new Shard(plan, runtime, environment));
  serveProbes(server, () => mergeReadiness(shards));
  serveMetrics(server, (caller) => scrapeShards(shards, caller));
  process.on('SIGHUP', () => {
    for (const shard of shards) shard.reload();
  });
  // Shards are still running at this point only if a second signal has cut the shutdown short.
  process.once('exit', () => {
    for (const shard of shards) shard.kill();
  });

  const announce = async (): Promise<void> => {
    const first = (await Promise.all(shards.map(({ started }) => started))).find(Boolean);
    if (signal.aborted) return;
    if (first === undefined)
      throw new HighwaterError(
        'INVALID_CONFIG',
        'every shard failed to start; see their errors above',
      );
    server.route('/', (_request, response) =>
      sendText(response, 200, `This is a supervisor. The web console is at ${first.http}.\n`),
    );
    onStarted({
      node: config.nodeId,
      ...first,
      http,
      console: first.http,
      shards: shards.map(({ nodeId }) => nodeId),
    });
  };
  const stopped = whenAborted(signal);
  let isClean: boolean;
  try {
    await Promise.race([announce(), stopped]);
    await stopped;
  } finally {
    isClean = await stopShards(shards);
    await server.close();
  }
  return isClean;
}

/** Stops shard 0 last, because the others may need its controller to give up their leaderships. */
async function stopShards([first, ...others]: readonly Shard[]): Promise<boolean> {
  const results = await Promise.all(others.map((shard) => shard.stop()));
  return [...results, await first?.stop()].every(Boolean);
}

async function mergeReadiness(shards: readonly Shard[]): Promise<string[]> {
  const reasons = await Promise.all(
    shards.map(async (shard) =>
      (await shard.readiness()).map((reason) => `node ${shard.nodeId}: ${reason}`),
    ),
  );
  return reasons.flat();
}

/** Each shard checks the caller's access itself, since the supervisor knows no users or ACLs. */
async function scrapeShards(shards: readonly Shard[], caller: HttpCaller): Promise<ScrapeResult> {
  const results = await Promise.all(shards.map((shard) => shard.scrape(caller)));
  const served = results.find((result) => result?.status === 200);
  if (served === undefined)
    return (
      results.find((result) => result !== undefined) ?? { status: 503, text: 'no shard responds\n' }
    );
  const texts = new Map<number, string>();
  for (const [index, { nodeId, restarts }] of shards.entries()) {
    const result = results[index];
    const own = new MetricsRegistry();
    own.counter(
      'highwater_shard_restarts_total',
      'Restarts of this shard by its supervisor.',
      () => restarts,
    );
    // The scrape as a whole succeeds, so only this sample can alert on a missing shard.
    const reported = result?.status === 200 ? result.text : 'highwater_ready 0\n';
    texts.set(nodeId, reported + (await own.render()));
  }
  return { ...served, text: mergeMetrics(texts) };
}
