/**
 * Kafka's consumer protocol (KIP-848) on the native membership core. Such a member polls for its
 * assignment with heartbeats, and can share a group with native members.
 *
 * The group may change many times between two heartbeats. The member's epoch marks how much of that
 * it has been sent. The epoch advances only once the member has released every revoked partition,
 * so a commit from before a release always carries an old epoch.
 */

import type { PartitionKey } from '../../../../proto/model/ids.ts';
import type { GroupSettings } from '../../../../proto/model/settings/group-settings.ts';
import { isAssignor } from './assignors.ts';
import {
  findStaticMember,
  type GroupState,
  isMixedMember,
  type Member,
  type PollingState,
  type Subscriber,
} from './group-state.ts';
import {
  type Decided,
  decided,
  identify,
  type JoinRequest,
  type Rejection,
  rejected,
  unknownMember,
} from './membership.ts';
import { createDraft, reassignReleased, type TopicCatalog } from './reconcile.ts';

/** A heartbeat. A field is undefined if it has not changed since the previous one. */
export interface Poll {
  readonly memberId: string;
  readonly instanceId: string;
  /** The member's epoch, or one of `pollEpochs`. */
  readonly epoch: number;
  readonly clientId: string;
  readonly clientHost: string;
  readonly rebalanceTimeoutMs?: number | undefined;
  readonly topics?: readonly string[] | undefined;
  readonly pattern?: string | undefined;
  /** Accompanies `pattern`. */
  readonly subscriber?: Subscriber | undefined;
  readonly assignor?: string | undefined;
  readonly owned?: ReadonlySet<PartitionKey> | undefined;
}

/** Epochs with a special meaning. A static member sends `away` to keep its partitions. */
export const pollEpochs = { join: 0, leave: -1, away: -2 } as const;

/** Rejects a heartbeat that is invalid, or whose sender is not the member that it claims to be. */
export function checkPoll(
  group: GroupState,
  poll: Poll,
  catalog: TopicCatalog,
): Rejection | undefined {
  const { assignor } = poll;
  if (poll.epoch < pollEpochs.away)
    return rejected('INVALID_REQUEST', `invalid member epoch ${poll.epoch}; expected -2 or more`);
  if (assignor !== undefined && !isAssignor(assignor))
    return rejected(
      'UNSUPPORTED_ASSIGNOR',
      `unknown assignor ${JSON.stringify(assignor.slice(0, 100))}; expected uniform or range`,
    );
  const problem = catalog.validatePattern(poll.pattern ?? '');
  if (problem !== undefined) return rejected('INVALID_REGULAR_EXPRESSION', problem);
  if (poll.epoch === pollEpochs.join) return checkFirstPoll(group, poll);
  const member = identify(group.members, poll);
  if ('code' in member) return member;
  if (member.polling === undefined || isMixedMember(member)) return unknownMember;
  if (poll.epoch === pollEpochs.leave || poll.epoch === pollEpochs.away) return undefined;
  const { epoch, previousEpoch, isAway } = member.polling;
  const isRetry =
    poll.epoch === previousEpoch && poll.owned !== undefined && poll.owned.isSubsetOf(member.held);
  if (!isAway && (poll.epoch === epoch || isRetry)) return undefined;
  return rejected(
    'FENCED_MEMBER_EPOCH',
    `member epoch ${poll.epoch} is no longer valid; release all partitions and rejoin`,
  );
}

function checkFirstPoll(group: GroupState, poll: Poll): Rejection | undefined {
  if (poll.rebalanceTimeoutMs === undefined || (poll.topics ?? poll.pattern) === undefined)
    return rejected(
      'INVALID_REQUEST',
      'the first heartbeat must have a rebalance timeout, and topic names or a pattern',
    );
  if (poll.owned !== undefined && poll.owned.size > 0)
    return rejected(
      'INVALID_REQUEST',
      `the member still owns ${poll.owned.size} partitions; release them before joining`,
    );
  const holder = findStaticMember(group.members, poll.instanceId);
  if (holder === undefined || holder.memberId === poll.memberId || holder.polling?.isAway)
    return undefined;
  // A static classic member shuts down without leaving.
  if (isMixedMember(holder)) return undefined;
  return rejected(
    'UNRELEASED_INSTANCE_ID',
    `instance ID "${poll.instanceId}" belongs to member "${holder.memberId}" until it leaves or times out`,
  );
}

/** The join that a heartbeat amounts to, or undefined if it changes no setting of the member. */
export function pollAsJoin(
  group: GroupState,
  poll: Poll,
  { sessionTimeoutMs }: GroupSettings,
): JoinRequest | undefined {
  const isAway = poll.epoch === pollEpochs.away;
  const known = group.members.get(poll.memberId);
  const hasChanges = (poll.topics ?? poll.pattern ?? poll.rebalanceTimeoutMs) !== undefined;
  if (!isAway && !hasChanges && known?.sessionTimeoutMs === sessionTimeoutMs) return undefined;
  const previous = poll.epoch === pollEpochs.join ? undefined : known?.subscription;
  // A client unsubscribes as it shuts down, which must not cost a static member its partitions.
  const { topics, pattern, subscriber } = isAway && previous ? previous : poll;
  return {
    memberId: poll.memberId,
    instanceId: known?.instanceId ?? poll.instanceId,
    clientId: poll.clientId,
    subscription: {
      topics: topics ?? previous?.topics ?? [],
      pattern: pattern ?? previous?.pattern ?? '',
      subscriber: pattern === undefined ? previous?.subscriber : subscriber,
    },
    sessionTimeoutMs,
    assignor: poll.assignor ?? '',
    generation: 0,
    polling: {
      epoch: known?.polling?.epoch ?? 0,
      previousEpoch: known?.polling?.previousEpoch ?? 0,
      isAway,
      rebalanceTimeoutMs: poll.rebalanceTimeoutMs ?? known?.polling?.rebalanceTimeoutMs ?? 0,
      clientHost: poll.clientHost,
    },
  };
}

/** Frees the member's revoked partitions and advances its epoch, unless it may still own one. */
export function decideProgress(group: GroupState, poll: Poll): Decided {
  const member = group.members.get(poll.memberId);
  if (member?.polling === undefined) return decided([]);
  const { epoch } = member.polling;
  const ownsNothing = poll.epoch <= pollEpochs.join;
  const released: PartitionKey[] = [];
  let hasGained = false;
  for (const [key, { assignedGeneration, revoked }] of member.held) {
    hasGained ||= assignedGeneration > epoch;
    if (revoked === undefined) continue;
    const mayOwn = !ownsNothing && assignedGeneration <= epoch && (poll.owned?.has(key) ?? true);
    if (mayOwn) return decided([]);
    released.push(key);
  }
  if (released.length === 0 && !hasGained && epoch > 0) return decided([]);
  const held = new Map(member.held);
  for (const key of released) held.delete(key);
  const polling = {
    ...member.polling,
    epoch: group.generation + 1,
    previousEpoch: Math.max(0, poll.epoch),
  };
  const draft = createDraft(group);
  draft.members.set(member.memberId, { ...member, held, polling });
  return decided(reassignReleased(group, draft, released));
}

/** What a member must do after a heartbeat. */
export interface PollStatus {
  readonly epoch: number;
  readonly assigned: readonly PartitionKey[];
  /** Set while the member has partitions to release: how long it may take. */
  readonly releaseWithinMs: number | undefined;
  readonly intervalMs: number;
}

/** A member that waits for a partition polls faster, because nobody is consuming it meanwhile. */
const waitingIntervalMs = 250;

export function pollStatus(
  { held, target }: Member,
  { epoch, rebalanceTimeoutMs }: PollingState,
  { heartbeatIntervalMs }: GroupSettings,
): PollStatus {
  const assigned: PartitionKey[] = [];
  let releaseWithinMs: number | undefined;
  for (const [key, { assignedGeneration, revoked }] of held) {
    if (revoked !== undefined) releaseWithinMs = rebalanceTimeoutMs;
    else if (assignedGeneration <= epoch) assigned.push(key);
  }
  const intervalMs =
    assigned.length < target.size
      ? Math.min(waitingIntervalMs, heartbeatIntervalMs)
      : heartbeatIntervalMs;
  return { epoch, assigned, releaseWithinMs, intervalMs };
}
