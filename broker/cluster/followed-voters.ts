/**
 * Keeps a broker in touch with the controllers that the metadata names as voters, whoever they are by
 * now. Those of the settings are spoken to as well: after a quorum was lost and recovered, they are
 * where it may be found. They are the last to be asked for metadata, since a removed one hears of nothing;
 * but they are asked: the first metadata may come from one that was removed long ago, and name nobody who
 * still votes.
 */
import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import type { PeerAddress } from '../../proto/runtime/link.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { ControllerLinks } from './controller-links.ts';
import type { MembershipDriver } from './membership-driver.ts';
import type { MetadataFollower } from './metadata-follower.ts';
import { type OwnVote, tellMissingVote } from './missing-vote.ts';

export interface FollowedVotersOptions {
  readonly self: OwnVote;
  readonly logger: Logger;
  /** Of the settings, and of the own controller's log at the start: its first image may be older than that. */
  readonly controllers: readonly PeerAddress[];
  readonly links: ControllerLinks;
  readonly metadata: MetadataFollower;
  readonly membership: MembershipDriver;
}

export class FollowedVoters {
  readonly #options: FollowedVotersOptions;
  #voters: MetadataImage['voters'] = [];

  constructor(options: FollowedVotersOptions) {
    this.#options = options;
  }

  /** Follows the voters of an image. */
  follow({ voters }: MetadataImage): void {
    if (voters === this.#voters) return;
    this.#voters = voters;
    const { self, controllers, links, metadata, membership, logger } = this.#options;
    tellMissingVote(voters, self, logger);
    const others = controllers.filter(
      (one) => !voters.some((voter) => voter.nodeId === one.nodeId),
    );
    metadata.setControllers(ownFirst(voters, self.nodeId), others);
    links.setControllers([...voters, ...others]);
    membership.controllersChanged();
  }

  /**
   * Without a controller of its own a broker follows the active one. A standby tells of a change only after its own
   * flush: every failover would wait for one slow disk that the quorum does without.
   */
  activeChanged(): void {
    const { self, metadata, membership } = this.#options;
    const active = membership.activeController;
    if (active !== undefined && !self.isController) metadata.switchTo(active);
  }
}

/** The controller in the own process is asked first: it dies with this one. */
export function ownFirst(controllers: readonly PeerAddress[], self: NodeId): PeerAddress[] {
  return [
    ...controllers.filter(({ nodeId }) => nodeId === self),
    ...controllers.filter(({ nodeId }) => nodeId !== self),
  ];
}

/** To begin with: settings may be older than the log, and name nobody who still votes. */
export function withVoters(
  named: readonly PeerAddress[],
  voters: readonly PeerAddress[],
): PeerAddress[] {
  return [...named, ...voters.filter(({ nodeId }) => named.every((one) => one.nodeId !== nodeId))];
}
