/**
 * Says which timeouts a test cluster's network needs. The nodes warn too, but their logs are out of
 * sight, and they cannot measure a link that is too long for them to connect.
 */

import { judgeDistance } from '../../broker/cluster/distance-check.ts';
import { createNodeConfig } from '../../broker/config/node-settings.ts';
import { nodeId } from '../../proto/model/ids.ts';
import type { Network } from './network.ts';

/** Judges the longest link between two nodes. */
export function distanceWarnings(
  network: Network,
  settings: Readonly<Record<string, string>> = {},
): string[] {
  let longest = { node: 1, peer: 1, voters: 2, roundTripMs: 0 };
  for (const { from, to, state } of network.routes) {
    if (from === 'client' || to === 'client') continue;
    const roundTripMs = state.delayMs + network.route(to, from).state.delayMs;
    if (roundTripMs > longest.roundTripMs)
      longest = { ...longest, node: from, peer: to, roundTripMs };
  }
  const defaults = createNodeConfig({});
  const config = {
    nodeId: nodeId(longest.node),
    sessionMs: Number(settings['session-ms']) || defaults.sessionMs,
    electionMs: Number(settings['election-ms']) || defaults.electionMs,
  };
  return judgeDistance(config, longest).map(({ reason }) => reason);
}
