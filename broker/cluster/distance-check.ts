/** Warns when this node's timeouts are too short for its distance from another node. */
import type { ShortTimeout } from '../../proto/generated/highwater/v1/admin.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { RoundTrips } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { NodeConfig } from '../config/node-settings.ts';

interface DistanceCheckOptions {
  readonly config: Pick<NodeConfig, 'nodeId' | 'sessionMs' | 'electionMs'>;
  readonly roundTrips: RoundTrips;
  readonly logger: Logger;
  readonly isVoter: (node: NodeId) => boolean;
}

/** Each setting must cover `roundTrips` round trips on every link with a voter at `voters` or more of its ends. */
const timeouts = [
  {
    setting: 'session-ms',
    key: 'sessionMs',
    voters: 1,
    // A reconnection takes six round trips, and a quarter of the session can pass between two heartbeats.
    roundTrips: 8,
    harm: 'A connection reset can get a healthy broker fenced.',
  },
  {
    setting: 'election-ms',
    key: 'electionMs',
    voters: 2,
    // Handing over the quorum's leadership takes two round trips, and the third allows for the flushes.
    roundTrips: 3,
    harm: 'The controllers can fail to keep or hand over their leadership.',
  },
] as const;

export class DistanceCheck {
  readonly #options: DistanceCheckOptions;
  /** The latest settled round trip to each peer. */
  readonly #settledMs = new Map<NodeId, number>();
  /** The last recommendation logged for each setting. No new warning is logged while it is still enough. */
  readonly #loggedMs = new Map<string, number>();

  constructor(options: DistanceCheckOptions) {
    this.#options = options;
    options.roundTrips.watch((peer, roundTripMs) => {
      this.#settledMs.set(peer, roundTripMs);
      for (const { reason, setting, recommendedMs, neededMs } of this.#judge(peer)) {
        if (neededMs <= (this.#loggedMs.get(setting) ?? 0)) continue;
        this.#loggedMs.set(setting, recommendedMs);
        options.logger.warn('timeout-too-short', reason, { setting, recommendedMs, peer });
      }
    });
  }

  get shortTimeouts(): ShortTimeout[] {
    return this.#options.roundTrips.connected().flatMap(({ peer }) => this.#judge(peer));
  }

  #judge(peer: NodeId): (ShortTimeout & { readonly neededMs: number })[] {
    const { config, isVoter } = this.#options;
    const voters = [config.nodeId, peer].filter(isVoter).length;
    return judgeDistance(config, { peer, voters, roundTripMs: this.#settledMs.get(peer) ?? 0 });
  }
}

/** Returns the timeouts that are too short for a link. `link.voters` is how many of its two ends are voters. */
export function judgeDistance(
  config: DistanceCheckOptions['config'],
  link: { readonly peer: number; readonly voters: number; readonly roundTripMs: number },
): (ShortTimeout & { readonly neededMs: number })[] {
  return timeouts.flatMap(({ setting, key, voters, roundTrips, harm }) => {
    const neededMs = roundTrips * link.roundTripMs;
    if (neededMs <= config[key] || link.voters < voters) return [];
    // The margin keeps the warning from returning when the round trip varies a little.
    const recommendedMs = Math.ceil((1.2 * neededMs) / 500) * 500;
    const distance = `${Number(link.roundTripMs.toPrecision(2))} ms between nodes ${config.nodeId} and ${link.peer}`;
    const reason = `${setting} is ${config[key]}, which is too short for the round trip of ${distance}. ${harm} Set ${setting} to ${recommendedMs} on every node.`;
    return [{ setting, recommendedMs, reason, neededMs }];
  });
}
