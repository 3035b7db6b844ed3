import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { isRedriveGroup } from '../../../proto/model/coordination/delivery.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionKey, ProducerId } from '../../../proto/model/ids.ts';
import { anonymousName } from '../../../proto/model/limits/client-state.ts';
import type { Steps } from '../../../proto/model/primitives/steps.ts';
import {
  type GroupSettings,
  type GroupTiming,
  groupDefaults,
  readGroupSettings,
} from '../../../proto/model/settings/group-settings.ts';
import type { Logger } from '../../../proto/runtime/logger.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { runSteps } from '../../../proto/runtime/sliced-work.ts';
import { Coordinator, type CoordinatorOptions } from '../runtime/coordinator.ts';
import type { CommitCallback, EncodedDecision } from '../runtime/decision-writer.ts';
import type { StateMachine } from '../runtime/state-machine.ts';
import { ClassicGroups } from './classic-groups.ts';
import { ClassicMembers } from './classic-members.ts';
import {
  emptyGroup,
  findStaticMember,
  type GroupRecord,
  type GroupState,
  type Groups,
  groupType,
  isBlank,
  type Member,
  memberCount,
  type PendingOffsets,
  replay,
} from './core/group-state.ts';
import { compensateGroupLoss, describeGroupRecord } from './core/lost-records.ts';
import {
  currentAssignment,
  decideJoin,
  decideOwned,
  decideRebalance,
  decideRemoval,
  identify,
  type JoinRequest,
  memberReplaced,
  type OwnedReport,
  type Rejection,
  toError,
  unknownMember,
} from './core/membership.ts';
import { decideDowngrade, decideUpgrade, type Upgrade } from './core/migration.ts';
import {
  type Commit,
  decideCommit,
  decideDelete,
  decideExpiry,
  decideOffsetDeletion,
  type ExpiryClock,
} from './core/offsets.ts';
import { decideTransactionEnd } from './core/pending-offsets.ts';
import {
  checkPoll,
  decideProgress,
  type Poll,
  type PollStatus,
  pollAsJoin,
  pollEpochs,
  pollStatus,
} from './core/polling.ts';
import type { TopicCatalog } from './core/reconcile.ts';
import type { GroupHost } from './group-host.ts';
import { GroupQuota } from './group-quota.ts';
import { type MemberConnection, MemberSessions } from './member-sessions.ts';
import type { PatternMatcher } from './patterns.ts';
import { decodeGroupRecord, encodeGroupRecord } from './record-codec.ts';
import { ShareGroups } from './share-groups.ts';
import {
  affectedByTopicChanges,
  groupTopics,
  type TopicChange,
  topicCatalog,
} from './subscriptions.ts';

export interface PollResult extends Pick<PollStatus, 'epoch' | 'intervalMs'> {
  /** Undefined if the member already has its assignment. */
  readonly assigned: readonly PartitionKey[] | undefined;
}

/** Names a member by its ID, its instance ID, or both. */
export type MemberRef = Pick<Member, 'memberId' | 'instanceId'>;

export interface GroupCoordinatorOptions extends CoordinatorOptions {
  readonly image: () => MetadataImage;
  readonly patterns: PatternMatcher;
  readonly timing: GroupTiming;
  readonly logger: Logger;
}

export const groupStateMachine: StateMachine<Groups, GroupRecord> = {
  initialState: () => new Map(),
  replay,
  chargeOf(groups, { group }) {
    const state = groups.get(group);
    return state && { owner: state.owner, bytes: state.bytes };
  },
  encode: encodeGroupRecord,
  decode: decodeGroupRecord,
  describe: describeGroupRecord,
  compensate: compensateGroupLoss,
  // Any number of offsets can be committed or deleted together. A group's tombstone comes last.
  isIndependent: ({ kind }) =>
    kind === 'offset' ||
    kind === 'pending-offset' ||
    kind === 'pending-offset-removed' ||
    kind === 'offset-removed' ||
    kind === 'head-removed',
  // No group has an empty name.
  noOp: { kind: 'head-removed', group: '' },
};

const eventMessages = {
  'member-joined': 'A member joined the consumer group.',
  'member-left': 'A member left the consumer group.',
  'member-expired': 'Removed members from the consumer group because their sessions timed out.',
  'member-late':
    'Removed members from the consumer group because they missed the rebalance timeout.',
  'group-upgraded': 'The coordinator now assigns the partitions of this formerly classic group.',
  'group-downgraded': 'The group is a classic group again, because only classic members remain.',
  'rebalance-deferred': 'Deferred a rebalance because the coordinator has a write backlog.',
  'pattern-ignored':
    'Ignored the topic patterns of some members, because the different patterns of the group match too many topics in total. Use one pattern, or split the group.',
  'offsets-expired': 'Deleted committed offsets that outlived the offset retention period.',
  'group-deleted': 'Deleted the consumer group.',
};

/**
 * The consumer groups of one `__groups` partition: their members, assignments and offsets. An
 * operation that adds state takes the name of the principal to charge, by default the anonymous one.
 */
export class GroupCoordinator extends Coordinator<Groups, GroupRecord> {
  readonly classic: ClassicMembers;
  readonly share: ShareGroups;
  readonly #options: GroupCoordinatorOptions;
  readonly #sessions: MemberSessions;
  readonly #quota: GroupQuota;
  readonly #classicGroups: ClassicGroups;
  /** Not persisted, because a new coordinator rebalances every group. */
  readonly #pendingRebalances = new Set<string>();
  readonly #pendingExpiries = new Set<string>();
  /** Changes whose groups have yet to be found. */
  readonly #topicChanges: TopicChange[] = [];
  readonly #runPendingRebalances = this.job('group-rebalance', () => this.#rebalancePending());
  readonly #runExpiries = this.job('member-expiry', () => this.#expireMembers());
  readonly #runClassicTimers = this.job('classic-rebalance', () =>
    this.#classicGroups.expirePhases(),
  );
  /** The versions of polling members whose assignment has been sent. */
  readonly #delivered = new WeakSet<Member>();

  constructor(options: GroupCoordinatorOptions) {
    super(groupStateMachine, options);
    this.#options = options;
    this.#quota = new GroupQuota(this.state, this.pool);
    const shared = { groups: this.state, clock: options.clock, writer: this.writer };
    this.#sessions = new MemberSessions({
      ...shared,
      write: (record) => this.write([record], () => undefined),
    });
    const host: GroupHost = {
      ...shared,
      sessions: this.#sessions,
      open: (group) => this.#open(group),
      quota: this.#quota,
      charge: (group, records, principal) => this.#charge(group, records, principal),
      write: (records, done) => this.write(records, done),
      committed: () => this.writeAndWait([]),
      reject: (rejection) => this.writeAndWait([]).then(() => Promise.reject(toError(rejection))),
      log: (event, state, members) => this.#log(event, state, members),
    };
    this.#classicGroups = new ClassicGroups(host, options.timing.initialDelayMs);
    this.classic = new ClassicMembers(
      {
        ...host,
        catalog: (group) => this.#catalog(group),
        admit: (state, request, principal) => this.#admit(state, request, principal),
        apply: (group, records) => this.#apply(group, records),
      },
      this.#classicGroups,
    );
    this.share = new ShareGroups(host, options.image);
  }

  /** Adds or reconnects a member. Its assignments are sent to `connection`. Throws if rejected. */
  join(
    group: string,
    request: JoinRequest,
    connection: MemberConnection,
    principal?: string,
  ): void {
    this.checkReady();
    const upgrade = decideUpgrade(this.state.get(group) ?? emptyGroup(group), this.#catalog(group));
    if (upgrade.kind === 'rejected') throw toError(upgrade);
    const { state } = upgrade;
    const { isLeaseHeld } = this.#options.log;
    const isAwaited = (memberId: string) => this.#sessions.isAwaited(group, memberId);
    const deferRebalance = this.#shouldDeferRebalance(group);
    const decision = decideJoin(state, request, this.#catalog(group), {
      deferRebalance,
      isAwaited,
      isLeaseHeld,
    });
    if (decision.kind === 'rejected') throw toError(decision);
    const { records } = decision;
    // Without the lease, even resending an assignment takes a write, and nothing would retry it.
    if (records.length > 0 || !isLeaseHeld) this.writer.checkWritable();
    this.#charge(group, [...upgrade.records, ...records], principal);
    this.#sessions.connect(group, request.memberId, connection);
    const existing = state.members.get(request.memberId);
    if (existing === undefined) this.#log('member-joined', state, [request.memberId]);
    else if (records.length === 0)
      return this.write([], this.#assignmentSender(group, existing, state.generation));
    if (deferRebalance) this.#deferRebalance(state);
    this.#applyJoin(upgrade, records);
  }

  /** Frees the partitions a member has released. Returns false if the caller must retry later. */
  reportOwned(group: string, report: OwnedReport): boolean {
    this.heartbeat(group, report.memberId);
    const state = this.#findIfReady(group);
    if (state === undefined) return true;
    const { records } = decideOwned(state, report);
    if (records.length > 0 && !this.writer.isWritable) return false;
    this.#apply(group, records);
    return true;
  }

  /** Extends a member's session, and calls `respond` once this broker's leadership is confirmed. */
  heartbeat(group: string, memberId: string, respond?: () => void): void {
    this.#sessions.touch(group, memberId);
    if (respond !== undefined) this.writer.confirmLeadership((error) => error ?? respond());
  }

  /** Removes a member. Its connection ends only after the commit, when no failover can undo it. */
  leave(group: string, memberId: string): void {
    const state = this.#findIfReady(group);
    if (state?.members.has(memberId) !== true) return;
    if (!this.writer.isWritable) return this.#sessions.expireNow(group, memberId);
    this.#log('member-left', state, [memberId]);
    const connection = this.#sessions.remove(group, memberId);
    this.#removeMembers(state, [memberId], (error) => connection?.end(error));
  }

  /** Handles a KIP-848 heartbeat, which may join, resubscribe, release partitions or leave. */
  async poll(group: string, poll: Poll, principal?: string): Promise<PollResult> {
    const state = this.#open(group);
    const isLeaving =
      poll.epoch === pollEpochs.leave ||
      (poll.epoch === pollEpochs.away && state.members.get(poll.memberId)?.instanceId === '');
    const rejection =
      checkPoll(state, poll, this.#catalog(group)) ??
      (isLeaving ? undefined : this.#updatePollingMember(state, poll, principal));
    if (rejection !== undefined) throw await this.readCommitted(() => toError(rejection));
    if (isLeaving) await this.removeMembers(group, [poll]);
    const result = this.#pollResult(group, poll);
    await this.writeAndWait([]);
    return result;
  }

  /** Removes members of any protocol. Resolves to one error code per member, undefined on success. */
  async removeMembers(
    group: string,
    refs: readonly MemberRef[],
  ): Promise<(ErrorCode | undefined)[]> {
    const state = this.#open(group);
    this.writer.checkWritable();
    const all: ReadonlyMap<string, MemberRef> = state.classic
      ? state.classicMembers
      : state.members;
    const remaining = new Map(all);
    const found = refs.map((ref) => {
      const entry =
        ref.memberId === ''
          ? (findStaticMember(remaining, ref.instanceId) ?? unknownMember)
          : identify(remaining, ref);
      if (!('code' in entry)) remaining.delete(entry.memberId);
      return entry;
    });
    const members = found.flatMap((entry) => ('code' in entry ? [] : entry.memberId));
    if (state.classic !== undefined) this.#classicGroups.remove(group, members, 'member-left');
    else if (members.length > 0) {
      this.#log('member-left', state, members);
      for (const memberId of members)
        this.#sessions.remove(group, memberId)?.end(toError(unknownMember));
      this.#removeMembers(state, members);
    }
    await this.writeAndWait([]);
    return found.map((entry) => ('code' in entry ? entry.code : undefined));
  }

  disconnected(group: string, memberId: string, connection: MemberConnection): void {
    this.#sessions.disconnect(group, memberId, connection);
  }

  /** The IP address that a member connects from. Empty while it is disconnected. */
  remoteHostOf(group: string, memberId: string): string {
    return this.#sessions.connectionOf(group, memberId)?.clientHost ?? '';
  }

  /** Commits offsets. Resolves to one error code per offset, undefined where it was accepted. */
  async commit(
    group: string,
    commit: Commit,
    principal?: string,
  ): Promise<readonly (ErrorCode | undefined)[]> {
    this.checkReady();
    this.#sessions.checkInOrder(group, commit);
    this.writer.checkWritable();
    const state = this.state.get(group) ?? emptyGroup(group);
    const decision = decideCommit(state, commit);
    if (commit.isRestore !== true) this.#charge(group, decision.records, principal);
    else if (decision.records.length > 0) this.#setOwner(group, principal);
    const isClassic = state.classic ?? state.members.get(commit.memberId)?.polling?.classic;
    if (decision.records.length > 0 && isClassic) this.#sessions.touch(group, commit.memberId);
    await this.writeAndWait(decision.records);
    return decision.errors;
  }

  /** A producer's offsets that await their transaction's marker, including uncommitted ones. */
  pendingOffsets(group: string, producer: ProducerId): PendingOffsets | undefined {
    this.checkReady();
    return this.state.get(group)?.pendingOffsets.get(producer);
  }

  /** Whether the group has no members, but offsets that await a transaction's marker. */
  awaitsOnlyMarkers(group: string): boolean {
    const state = this.#open(group);
    return state.pendingOffsets.size > 0 && memberCount(state) === 0;
  }

  /** Commits or discards a producer's pending offsets. */
  async endTransaction(group: string, producer: ProducerId, isCommit: boolean): Promise<void> {
    const records = decideTransactionEnd(this.#open(group), producer, isCommit);
    this.writer.checkWritable();
    await (records.length > 0 ? this.writeAndWait(records) : this.proveLeadership());
  }

  /** Deletes offsets. Resolves to one error code per partition, or undefined if there is no such group. */
  async deleteOffsets(
    group: string,
    partitions: readonly PartitionKey[],
  ): Promise<readonly (ErrorCode | undefined)[] | undefined> {
    const state = this.#open(group);
    if (!this.state.has(group)) return this.readCommitted(() => undefined);
    const topics = groupTopics(state, this.#options.image());
    if (topics === undefined) {
      const message = `the subscriptions of group "${group}" are opaque; stop its members before deleting offsets`;
      throw await this.readCommitted(() => new HighwaterError('GROUP_NOT_EMPTY', message));
    }
    this.writer.checkWritable();
    const { records, errors } = decideOffsetDeletion(state, partitions, topics);
    await this.writeAndWait(records);
    return errors;
  }

  /** Runs `select` on a group now, and returns its result once that state is committed. */
  read<Result>(group: string, select: (state?: GroupState) => Result): Promise<Result> {
    return this.readCommitted((groups) => select(groups.get(group)));
  }

  /** Like `read`, for every group. Different groups may be read in different ticks. */
  async readAll<Result>(select: (state: GroupState) => Result): Promise<Result[]> {
    this.checkReady();
    const lane = schedulerOf(this.#options.clock).current;
    const results = await runSteps(lane, selectGroups(this.state, select));
    return this.readCommitted(() => results);
  }

  /** The groups including uncommitted changes. Clients must use `read` instead. */
  peekAll(): Iterable<GroupState> {
    return this.state.values();
  }

  /** Deletes an empty group. Resolves to false if it does not exist. */
  async delete(group: string): Promise<boolean> {
    this.checkReady();
    // Expire members now: a caller that waited exactly the session timeout can beat the periodic check.
    this.#expire(group, this.#sessions.overdueIn(group));
    const state = this.state.get(group);
    // "Not found" and "not empty" reveal state too, so they wait for it to be committed.
    if (state === undefined) return this.readCommitted(() => false);
    const decision = decideDelete(state);
    if (decision.kind === 'rejected') throw await this.readCommitted(() => toError(decision));
    this.writer.checkWritable();
    this.#log('group-deleted', state);
    await this.writeAndWait(decision.records);
    return true;
  }

  /** Expires sessions and runs deferred rebalances. */
  onTimer(): void {
    const relieved = this.#quota.takeRelieved();
    if (relieved !== undefined) this.#pendingRebalances.add(relieved);
    this.#classicGroups.touchWaiting();
    for (const group of this.#sessions.expired()) this.#pendingExpiries.add(group);
    this.#runExpiries();
    this.#runPendingRebalances();
    this.#runClassicTimers();
    this.#sessions.storeWaits();
  }

  expireOffsets(times: ExpiryClock): void {
    this.job('offset-expiry', () => this.#expireOffsets(times))();
  }

  /** Rebalances the groups that a change affects, or all groups if it is omitted. */
  topicsChanged(change?: TopicChange): void {
    if (!this.isReady) return;
    if (change !== undefined) this.#topicChanges.push(change);
    else for (const group of this.state.keys()) this.#pendingRebalances.add(group);
    this.#runPendingRebalances();
  }

  /** Loading does not wait for patterns, because a slow one would hold up every group. */
  protected prepare(): Promise<void> {
    return Promise.resolve();
  }

  protected onLoaded(): void {
    this.#sessions.onLoaded();
    this.#classicGroups.onLoaded();
    this.topicsChanged();
  }

  protected onClosed(error: HighwaterError): void {
    this.#sessions.close(error);
    this.#classicGroups.close(error);
  }

  /** Also deletes the owner's record of a group that the decision has removed or left blank. */
  protected override applyDecision(
    records: readonly GroupRecord[],
    encoded: EncodedDecision,
    done: CommitCallback,
  ): void {
    const [first] = records;
    const before = first && first.kind !== 'owner' ? this.state.get(first.group) : undefined;
    super.applyDecision(records, encoded, done);
    if (before === undefined || before.owner === anonymousName) return;
    if (!this.state.has(before.group) || isBlank(before))
      this.#setOwner(before.group, anonymousName);
  }

  #open(group: string): GroupState {
    this.checkReady();
    return this.state.get(group) ?? emptyGroup(group);
  }

  *#expireOffsets(times: ExpiryClock): Steps {
    for (const state of this.state.values()) {
      if (!this.writer.isWritable) return;
      // Without these offsets, the next redrive would run old dead letters again.
      if (isRedriveGroup(state.group, this.#options.image().queues)) continue;
      const records = decideExpiry(state, this.#options.image().topics, times);
      if (records.length > 0) this.#log('offsets-expired', state);
      this.#apply(state.group, records);
      yield 1 + 10 * records.length;
    }
  }

  *#expireMembers(): Steps {
    for (const group of this.#pendingExpiries) {
      this.#pendingExpiries.delete(group);
      const members = this.#sessions.expiredIn(group);
      this.#expire(group, members);
      if (members.length > 0) yield 50 * members.length;
    }
  }

  #expire(group: string, members: readonly string[]): void {
    const state = this.state.get(group);
    if (state === undefined || members.length === 0 || !this.writer.isWritable) return;
    if (groupType(state) === 'share') return this.share.expire(state, members);
    if (groupType(state) === 'classic')
      return this.#classicGroups.remove(group, members, 'member-expired');
    this.#log('member-expired', state, members);
    const error = new HighwaterError(
      'UNKNOWN_MEMBER',
      "the member's session timed out; rejoin the group",
    );
    for (const memberId of members) this.#sessions.remove(group, memberId)?.end(error);
    this.#removeMembers(state, members);
  }

  /** Adds or updates a polling member. */
  #admit(current: GroupState, request: JoinRequest, principal?: string): Rejection | undefined {
    const { group } = current;
    const upgrade = decideUpgrade(current, this.#catalog(group));
    // To Kafka's clients, a group that cannot be upgraded is not a consumer group.
    if (upgrade.kind === 'rejected') return { ...upgrade, code: 'UNKNOWN_GROUP' };
    const { state } = upgrade;
    const deferRebalance = this.#shouldDeferRebalance(group);
    const join = decideJoin(state, request, this.#catalog(group), { deferRebalance });
    if (join.kind === 'rejected') return join;
    if (join.records.length === 0) return undefined;
    this.writer.checkWritable();
    this.#charge(group, [...upgrade.records, ...join.records], principal);
    if (!state.members.has(request.memberId)) this.#log('member-joined', state, [request.memberId]);
    if (deferRebalance) this.#deferRebalance(state);
    this.#sessions.expect(group, request.memberId);
    this.#applyJoin(upgrade, join.records);
    return undefined;
  }

  #applyJoin(upgrade: Upgrade, records: readonly GroupRecord[]): void {
    const { group } = upgrade.state;
    this.#classicGroups.upgrade(group, upgrade);
    this.#apply(group, records);
    if (upgrade.records.length === 0) return;
    // Replacing a static member computes no targets, but the classic assignment may be unfinished.
    if (this.#shouldDeferRebalance(group)) this.#pendingRebalances.add(group);
    else this.#rebalance(group);
  }

  #downgradeIfClassic(group: string): void {
    const state = this.state.get(group);
    const decision = state && decideDowngrade(state, this.#catalog(group));
    if (decision === undefined || decision.records.length === 0) return;
    if (this.writer.isWritable) this.#classicGroups.downgrade(group, decision);
    else this.#pendingRebalances.add(group);
  }

  #updatePollingMember(state: GroupState, poll: Poll, principal?: string): Rejection | undefined {
    const { group } = state;
    this.#sessions.touch(group, poll.memberId);
    const request = pollAsJoin(state, poll, this.#settings(group));
    const rejection = request && this.#admit(state, request, principal);
    if (rejection !== undefined) return rejection;
    const { records } = decideProgress(this.state.get(group) ?? state, poll);
    if (records.length > 0) this.writer.checkWritable();
    this.#apply(group, records);
    return undefined;
  }

  #pollResult(group: string, poll: Poll): PollResult {
    const member = this.state.get(group)?.members.get(poll.memberId);
    const left = { epoch: poll.epoch, intervalMs: 0, assigned: undefined };
    if (member?.polling === undefined) return left;
    const { epoch, intervalMs, assigned, releaseWithinMs } = pollStatus(
      member,
      member.polling,
      this.#settings(group),
    );
    this.#sessions.awaitRelease(group, poll.memberId, releaseWithinMs);
    if (poll.epoch < pollEpochs.join) return left;
    // A client that has lost a response lists its partitions in its next heartbeat.
    const isKnown = this.#delivered.has(member) && poll.epoch === epoch && poll.owned === undefined;
    this.#delivered.add(member);
    return { epoch, intervalMs, assigned: isKnown ? undefined : assigned };
  }

  /** A rebalance may rewrite every member, so a burst of joins and leaves shares one. */
  #shouldDeferRebalance(group: string): boolean {
    return this.writer.isBusy || this.#pendingRebalances.has(group);
  }

  #deferRebalance(state: GroupState): void {
    if (!this.#pendingRebalances.has(state.group)) this.#log('rebalance-deferred', state);
    this.#pendingRebalances.add(state.group);
  }

  *#findAffectedGroups(): Steps {
    const isAffected = affectedByTopicChanges(this.#topicChanges.splice(0), this.#options.patterns);
    for (const [group, state] of this.state) {
      if (isAffected(state)) this.#pendingRebalances.add(group);
      yield 1 + state.members.size;
    }
  }

  *#rebalancePending(): Steps {
    if (this.#topicChanges.length > 0) yield* this.#findAffectedGroups();
    for (const group of [...this.#pendingRebalances]) {
      if (!this.writer.isWritable) return;
      this.#pendingRebalances.delete(group);
      this.#downgradeIfClassic(group);
      this.#rebalance(group);
      yield 1 + 20 * (this.state.get(group)?.members.size ?? 0);
    }
  }

  #rebalance(group: string): void {
    const state = this.state.get(group) ?? emptyGroup(group);
    this.#apply(group, decideRebalance(state, this.#affordableCatalog(state)).records);
  }

  #removeMembers(state: GroupState, members: readonly string[], done?: CommitCallback): void {
    const deferRebalance = this.#shouldDeferRebalance(state.group) && !this.#quota.isTight(state);
    if (deferRebalance) this.#deferRebalance(state);
    const { records } = decideRemoval(state, members, this.#affordableCatalog(state), {
      deferRebalance,
    });
    this.#apply(state.group, records, done);
  }

  /** Writes a decision, and sends each changed member its assignment after the commit. */
  #apply(group: string, records: readonly GroupRecord[], done?: CommitCallback): void {
    if (records.length === 0 && done === undefined) return;
    const senders: CommitCallback[] = [];
    // A decision that changes members starts with the head record of the new generation.
    let generation = 0;
    for (const record of records) {
      if (record.kind === 'head') generation = record.generation;
      if (record.kind === 'member')
        senders.push(this.#assignmentSender(group, record.member, generation));
      // Members that left or timed out have no session by now, so this one was replaced.
      if (record.kind === 'member-removed')
        this.#sessions.remove(group, record.memberId)?.end(toError(memberReplaced));
    }
    this.write(records, (error) => {
      for (const send of senders) send(error);
      done?.(error);
    });
    this.#downgradeIfClassic(group);
  }

  /**
   * Returns a callback that sends the member's assignment on its current connection only. By the
   * time a member has a newer connection, it may have lost these partitions.
   */
  #assignmentSender(group: string, member: Member, generation: number): CommitCallback {
    const connection = this.#sessions.connectionOf(group, member.memberId);
    return (error) => {
      const isCurrent = connection === this.#sessions.connectionOf(group, member.memberId);
      // The assignment is built late, because thousands of these callbacks may be waiting.
      if (error === undefined && isCurrent)
        connection?.assign(generation, currentAssignment(member));
    };
  }

  #charge(group: string, records: readonly GroupRecord[], principal = anonymousName): void {
    if (this.#quota.check(group, records, principal)) this.#setOwner(group, principal);
  }

  #setOwner(group: string, owner = anonymousName): void {
    this.write([{ kind: 'owner', group, owner }], () => undefined);
  }

  /** The catalog for a rebalance that cannot be refused, because no request asked for it. */
  #affordableCatalog(state: GroupState): TopicCatalog {
    return {
      ...this.#catalog(state.group),
      affordablePartitions: (wanted) => this.#quota.affordablePartitions(state, wanted),
    };
  }

  #settings(group: string): GroupSettings {
    const { image, timing } = this.#options;
    return readGroupSettings(image().groupConfigs.get(group)?.config, groupDefaults(timing));
  }

  #findIfReady(group: string): GroupState | undefined {
    return this.isReady ? this.state.get(group) : undefined;
  }

  /** If a decision finds a pattern still being matched, the group is rebalanced again later. */
  #catalog(group: string): TopicCatalog {
    return topicCatalog(this.#options.image(), {
      match: (pattern) => {
        const matched = this.#options.patterns.match(pattern);
        if (matched === undefined) this.#pendingRebalances.add(group);
        return matched;
      },
      onLimit: () => this.#log('pattern-ignored', this.state.get(group) ?? emptyGroup(group)),
    });
  }

  #log(
    event: keyof typeof eventMessages,
    { group, generation }: GroupState,
    members: readonly string[] = [],
  ): void {
    this.#options.logger.info(event, eventMessages[event], { group, members, generation });
  }
}

function* selectGroups<Result>(
  groups: Groups,
  select: (state: GroupState) => Result,
): Steps<Result[]> {
  const results: Result[] = [];
  for (const name of [...groups.keys()]) {
    const state = groups.get(name);
    if (state !== undefined) results.push(select(state));
    yield 1;
  }
  return results;
}
