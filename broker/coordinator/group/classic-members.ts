/**
 * Serves the requests of Kafka's classic protocol in one coordinator. It answers the members of mixed
 * groups itself, and passes those of classic groups on to their barrier.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { ClassicGroups, ClassicView } from './classic-groups.ts';
import {
  type ClassicJoin,
  type ClassicSender,
  type ClassicSync,
  heartbeatStatus,
  rebalanceInProgress,
} from './core/classic.ts';
import { consumerProtocolType, decodeAssignment } from './core/consumer-protocol.ts';
import type { GroupRecord, GroupState } from './core/group-state.ts';
import type { JoinRequest, Rejection } from './core/membership.ts';
import {
  classicAsJoin,
  decideRejoin,
  findMixedSender,
  mixedAssignment,
  mixedHeartbeatStatus,
} from './core/migration.ts';
import type { TopicCatalog } from './core/reconcile.ts';
import type { GroupHost } from './group-host.ts';

/** Adds the coordinator's operations on the groups whose partitions it assigns. */
interface MixedGroupHost extends GroupHost {
  catalog(group: string): TopicCatalog;
  /** Adds or updates a polling member. */
  admit(state: GroupState, request: JoinRequest, principal?: string): Rejection | undefined;
  apply(group: string, records: readonly GroupRecord[]): void;
}

/** The client that sent a request. */
export interface ClassicCaller {
  readonly principal: string;
  /** Throws unless the client may describe the topics, whose partitions an assignment would reveal. */
  authorizeTopics(topics: readonly string[]): void;
}

/** An issued ID is normally used within a round trip. A client whose ID was evicted asks again. */
const maxIssuedIds = 4_096;
/** No member leads a mixed group, so none computes an assignment. */
const followerView = {
  protocolType: consumerProtocolType,
  leader: '',
  members: [],
  isAssigned: false,
  assignment: Buffer.alloc(0),
};

export class ClassicMembers {
  readonly #host: MixedGroupHost;
  readonly #classic: ClassicGroups;
  /** Member IDs that were issued but have not joined yet, oldest first. */
  readonly #issuedIds = new Set<string>();

  constructor(host: MixedGroupHost, classic: ClassicGroups) {
    this.#host = host;
    this.#classic = classic;
  }

  /** Lets `memberId` join later. A client that knows its ID can retry without adding members (KIP-394). */
  issueId(group: string, memberId: string): void {
    this.#host.open(group);
    this.#issuedIds.add(memberId);
    const [oldest = ''] = this.#issuedIds;
    if (this.#issuedIds.size > maxIssuedIds) this.#issuedIds.delete(oldest);
  }

  /** Resolves when the member's generation has begun, which can take the rebalance timeout. */
  async join(group: string, request: ClassicJoin, caller?: ClassicCaller): Promise<ClassicView> {
    const { memberId } = request;
    const state = this.#host.open(group);
    const join = { ...request, isNew: request.isNew || this.#issuedIds.has(memberId) };
    const view = isMixed(state)
      ? this.#joinMixed(state, join, caller)
      : this.#joinClassic(group, join, caller);
    const after = this.#host.groups.get(group);
    if (after?.members.has(memberId) || after?.classicMembers.has(memberId))
      this.#issuedIds.delete(memberId);
    return view;
  }

  /** Resolves when the member's assignment is committed. */
  async sync(group: string, request: ClassicSync, caller?: ClassicCaller): Promise<ClassicView> {
    const host = this.#host;
    const state = host.open(group);
    if (!isMixed(state)) return this.#classic.sync(group, request, caller?.principal);
    const member = findMixedSender(state, request);
    if ('code' in member) return host.reject(member);
    const { memberId, generation, protocol = member.polling.classic.protocols[0] ?? '' } = request;
    const assignment = mixedAssignment(member, host.catalog(group));
    caller?.authorizeTopics(decodeAssignment(assignment)?.map(({ topic }) => topic) ?? []);
    host.sessions.touch(group, memberId);
    await host.committed();
    return { ...followerView, memberId, generation, protocol, isAssigned: true, assignment };
  }

  /** Extends the member's session. Fails with REBALANCE_IN_PROGRESS if the member must rejoin. */
  async heartbeat(group: string, sender: ClassicSender): Promise<void> {
    const host = this.#host;
    const state = host.open(group);
    const status = isMixed(state)
      ? mixedHeartbeatStatus(state, sender)
      : heartbeatStatus(state, sender);
    if ('code' in status) return host.reject(status);
    const hadWaited = state.waits.has(sender.memberId);
    host.sessions.touch(group, sender.memberId);
    host.sessions.awaitRelease(group, sender.memberId, status.rejoinWithinMs);
    if (status.rejoinWithinMs !== undefined) return host.reject(rebalanceInProgress);
    // The next coordinator must not continue a wait that this response ends.
    if (hadWaited) return host.committed();
    return new Promise((resolve, reject) =>
      host.writer.confirmLeadership((error) => (error ? reject(error) : resolve())),
    );
  }

  /** A join that an upgrade interrupts is repeated here, because its client may not know its ID yet. */
  async #joinClassic(
    group: string,
    join: ClassicJoin,
    caller?: ClassicCaller,
  ): Promise<ClassicView> {
    try {
      return await this.#classic.join(group, join, caller?.principal);
    } catch (caught) {
      const isInterrupted = HighwaterError.from(caught).code === 'REBALANCE_IN_PROGRESS';
      if (!isInterrupted || !isMixed(this.#host.open(group))) throw caught;
      return this.join(group, { ...join, isNew: false }, caller);
    }
  }

  async #joinMixed(
    state: GroupState,
    join: ClassicJoin,
    caller?: ClassicCaller,
  ): Promise<ClassicView> {
    const host = this.#host;
    const { group } = state;
    const { memberId } = join;
    const request = classicAsJoin(state, join);
    if ('code' in request) return host.reject(request);
    caller?.authorizeTopics(request.subscription.topics);
    host.sessions.touch(group, memberId);
    host.sessions.awaitRelease(group, memberId, undefined);
    host.writer.checkWritable();
    const rejection = host.admit(state, request, caller?.principal);
    if (rejection !== undefined) return host.reject(rejection);
    const generation = state.generation + 1;
    host.apply(group, decideRejoin(state, join, host.catalog(group)).records);
    await host.committed();
    return { ...followerView, memberId, generation, protocol: join.protocols[0]?.name ?? '' };
  }
}

/** Whether a classic member of this group gets its partitions from the coordinator. */
function isMixed(state: GroupState): boolean {
  return state.members.size > 0;
}
