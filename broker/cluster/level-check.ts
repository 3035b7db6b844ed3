/**
 * Finds out whether this version may run in the cluster, for a broker whose data directory has never
 * seen a supported feature level. Only controllers store the metadata, so the broker has to ask them.
 * It does so before it opens its logs, so that a refusal leaves them as version 0.2.0 closed them.
 */
import { PeerClient } from '../../proto/link/calls.ts';
import { controlMethods } from '../../proto/link/methods.ts';
import { defaultLinkTimings } from '../../proto/link/timings.ts';
import {
  featureLevels,
  isRetiredLevel,
  retiredLevelError,
} from '../../proto/model/cluster/feature-levels.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Revision } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { excluding } from './cluster-member.ts';
import { MetadataFollower } from './metadata-follower.ts';
import { savedMovedVoters } from './registration.ts';

export interface LevelCheckOptions {
  readonly endpoint: LinkEndpoint;
  readonly quorum: readonly PeerAddress[];
  readonly meta: KeyValueStore;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

const retryMs = 100;

/**
 * Resolves once any controller's metadata is at a supported level, since a level never falls. Rejects
 * only if the latest metadata is at a retired one, because a standby may just be behind
 * (rule refuse-old-feature-levels).
 */
export async function awaitSupportedLevel(options: LevelCheckOptions): Promise<void> {
  const { clock, logger, signal } = options;
  logger.warn(
    'feature-level-awaited',
    'This data directory was last used at feature level 1. Waiting for a controller to confirm a higher level. If the cluster is still at level 1, finalize it with version 0.2.0.',
  );
  const moved = savedMovedVoters(options.meta);
  let controllers = [...moved, ...excluding(options.quorum, moved)];
  let unreadable: string | undefined;
  const peers = new PeerClient(options);
  const follower = new MetadataFollower({
    ...options,
    controllers,
    onImage({ voters }) {
      controllers = [...voters, ...excluding(controllers, voters)];
      follower.setControllers(controllers, []);
    },
    onUnreadable: (reason) => (unreadable = reason),
  });
  follower.start();
  try {
    while (follower.image.featureLevel < featureLevels.minFeatureLevel) {
      if (unreadable !== undefined) throw new HighwaterError('UNSUPPORTED_VERSION', unreadable);
      const committed = await committedRevision(peers, controllers);
      const { revision, featureLevel } = follower.image;
      if (committed === undefined || revision < committed) follower.onActiveNotFound();
      else if (isRetiredLevel(featureLevel)) throw retiredLevelError('the cluster', featureLevel);
      await sleep(clock, retryMs, signal);
    }
  } finally {
    follower.close();
    peers.disconnect();
  }
}

/** Undefined if none of the controllers is active. */
function committedRevision(
  peers: PeerClient,
  controllers: readonly PeerAddress[],
): Promise<Revision | undefined> {
  const request = { withVoters: false };
  const calls = controllers.map((controller) =>
    peers.call(controller, controlMethods.readCommitted, request, defaultLinkTimings.dialMs),
  );
  return Promise.any(calls).then(
    ({ revision }) => revision,
    () => undefined,
  );
}
