/**
 * The groups of one partition of the internal topic, while this node leads it: read from its log, then
 * changed by decisions whose records go to the log.
 *
 * A decision counts for the next one at once; whoever asked hears of it when its records are committed,
 * and whatever is read here is answered after everything decided before it is. So nobody is ever told
 * something that a failover could take back. If an append fails, the shard is over and is read anew; so
 * nothing is decided while the log takes nothing.
 */
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { decideExpiry, type ExpiryClock } from './core/expiry.ts';
import {
  emptyGroup,
  type GroupRecord,
  type GroupState,
  type Groups,
  replay,
} from './core/group-state.ts';
import {
  assignmentOf,
  decideJoin,
  decideOwned,
  decideRemoval,
  decideTopicsChanged,
  type Joining,
  replaced,
} from './core/membership.ts';
import { type Commit, decideCommit, decideDelete } from './core/offsets.ts';
import { concernedBy } from './core/reconcile.ts';
import type { GroupEvent } from './group-event.ts';
import { type Committed, GroupJournal, type GroupJournalOptions } from './group-journal.ts';
import { tryPatterns } from './loaded-patterns.ts';
import { type MemberLine, MemberSessions } from './member-sessions.ts';
import { decodeGroupRecord } from './record-codec.ts';
import { checkRoomFor, errorOf, recordsOf } from './refusals.ts';

export interface GroupShardOptions extends GroupJournalOptions {
  readonly image: () => MetadataImage;
  /** Members came, went, or fell silent: for the node's log. */
  onEvent(event: GroupEvent): void;
  /** The shard is over although the node may lead on. */
  onFailed(code: ErrorCode): void;
}

export class GroupShard {
  readonly #options: GroupShardOptions;
  readonly #groups: Groups = new Map();
  readonly #sessions = new MemberSessions();
  readonly #journal: GroupJournal;
  #phase: 'loading' | 'ready' | 'closed' = 'loading';
  /** Groups whose partitions are still to be spread anew. A failover loses none: it spreads all. */
  readonly #unspread = new Set<string>();

  constructor(options: GroupShardOptions) {
    this.#options = options;
    this.#journal = new GroupJournal(options, (code) => {
      this.close();
      options.onFailed(code);
    });
  }

  get isReady(): boolean {
    return this.#phase === 'ready' && this.#options.log.isLed;
  }

  /** Reads the log; members that it names have their whole session to come back. */
  async load(): Promise<void> {
    await this.#options.log.load((record) => {
      const decoded = decodeGroupRecord(record.key(), record.value());
      if (decoded !== undefined) replay(this.#groups, decoded, record.timestamp);
    });
    await tryPatterns(this.#groups, this.#options);
    if (this.#phase !== 'loading') return;
    this.#phase = 'ready';
    const nowMs = this.#options.clock.now();
    for (const { group, members } of this.#groups.values())
      for (const member of members.keys()) this.#sessions.expect(group, member, nowMs);
    this.topicsChanged();
  }

  /** Refuses everything from now on; members are sent to look for the next coordinator. */
  close(): void {
    if (this.#phase === 'closed') return;
    this.#phase = 'closed';
    const error = new HighwaterError(
      'NOT_COORDINATOR',
      'this broker no longer coordinates the group',
    );
    this.#journal.close(error);
    this.#sessions.close(error);
  }

  /** A member's stream says who it is. Throws if that is not possible. */
  join(group: string, joining: Joining, line: MemberLine): void {
    this.#throwUnlessReady();
    checkRoomFor(group, this.#groups);
    const state = this.#groups.get(group) ?? emptyGroup(group);
    const { isLeaseHeld } = this.#options.log;
    const isAwaited = (member: string) => this.#sessions.isAwaited(group, member);
    const manner = { spreadsLater: this.#spreadsLater(group), isAwaited, isLeaseHeld };
    const records = recordsOf(decideJoin(state, joining, this.#options.image(), manner));
    // Without the lease it could not be told what it holds either, and nobody would tell it later.
    if (records.length > 0 || !isLeaseHeld) this.#journal.checkTaking();
    this.#sessions.connect(group, joining.member, line, this.#options.clock.now());
    if (!state.members.has(joining.member)) this.#tell('member-joined', state, [joining.member]);
    if (records.length > 0 && manner.spreadsLater) this.#putOff(state);
    if (records.length > 0) this.#commit(group, records);
    else this.#journal.append([], this.#assignment(group, joining.member));
  }

  /** A member says what it holds. False while the log takes nothing: it is to be said again. */
  owned(group: string, owned: Parameters<typeof decideOwned>[1]): boolean {
    this.heard(group, owned.member);
    const state = this.#ready(group);
    if (state === undefined) return true;
    const { records } = decideOwned(state, owned);
    if (records.length > 0 && !this.#journal.isTaking) return false;
    this.#commit(group, records);
    return true;
  }

  /** A member lives; `answer` is called once nobody else can have coordinated the group before that. */
  heard(group: string, member: string, answer?: () => void): void {
    this.#sessions.heard(group, member, this.#options.clock.now());
    if (answer !== undefined) this.#journal.confirm((error) => error ?? answer());
  }

  /** Ends the member's stream once that is committed: before, a failover would have it stay in the group. */
  leave(group: string, member: string): void {
    const state = this.#ready(group);
    if (state?.members.has(member) !== true) return;
    if (!this.#journal.isTaking) return this.#sessions.finish(group, member);
    this.#tell('member-left', state, [member]);
    const line = this.#sessions.remove(group, member);
    this.#remove(state, [member], (error) => line?.end(error));
  }

  disconnected(group: string, member: string, line: MemberLine): void {
    this.#sessions.disconnect(group, member, line, this.#options.clock.now());
  }

  /** Ends the sessions that are over, and makes up for the spreads that were put off. */
  tick(): void {
    if (!this.isReady) return;
    const expired = this.#sessions.expired(this.#groups, this.#options.clock.now());
    for (const [group, members] of expired) {
      const state = this.#groups.get(group);
      if (state === undefined || !this.#journal.isTaking) continue;
      this.#tell('member-expired', state, members);
      const error = new HighwaterError('UNKNOWN_MEMBER', 'the session of this member has ended');
      for (const member of members) this.#sessions.remove(group, member)?.end(error);
      this.#remove(state, members);
    }
    this.#spread();
  }

  /** Lets go of offsets that nobody came back for. */
  expire(times: ExpiryClock): void {
    if (!this.isReady) return;
    for (const state of this.#groups.values()) {
      if (!this.#journal.isTaking) return;
      const records = decideExpiry(state, this.#options.image().topics, times);
      if (records.length > 0) this.#tell('offsets-expired', state, []);
      this.#commit(state.group, records);
    }
  }

  /** Topics came, went or grew since that image; without one, any may have. */
  topicsChanged(before?: MetadataImage): void {
    if (!this.isReady) return;
    const isConcerned = before ? concernedBy(before, this.#options.image()) : () => true;
    for (const [group, state] of this.#groups) if (isConcerned(state)) this.#unspread.add(group);
    this.#spread();
  }

  /** Resolves to what became of each offset, once the good ones are committed. */
  async commit(group: string, commit: Commit): Promise<readonly (ErrorCode | undefined)[]> {
    this.#throwUnlessReady();
    this.#sessions.checkInOrder(group, commit);
    this.#journal.checkTaking();
    const decision = decideCommit(this.#groups.get(group) ?? emptyGroup(group), commit);
    if (decision.records.length > 0) checkRoomFor(group, this.#groups);
    await this.#committed(group, decision.records);
    return decision.refusals;
  }

  /** What `pick` takes from a group as it is here, told once all of it is committed. */
  async read<Picked>(group: string, pick: (state?: GroupState) => Picked): Promise<Picked> {
    this.#throwUnlessReady();
    const picked = pick(this.#groups.get(group));
    await this.#committed(group, []);
    return picked;
  }

  /** The same of every group here. */
  async readAll<Picked>(pick: (state: GroupState) => Picked): Promise<Picked[]> {
    this.#throwUnlessReady();
    const picked = Array.from(this.#groups.values(), pick);
    await this.#committed('', []);
    return picked;
  }

  /** False: there is no such group. That, and a refusal, is told like all that is read. */
  async delete(group: string): Promise<boolean> {
    this.#throwUnlessReady();
    const state = this.#groups.get(group);
    if (state === undefined) return this.read(group, () => false);
    const decision = decideDelete(state);
    if (decision.kind === 'refused') throw await this.read(group, () => errorOf(decision));
    this.#journal.checkTaking();
    this.#tell('group-deleted', state, []);
    return this.#committed(group, decision.records).then(() => true);
  }

  /** A spread may write every member anew: those who come and go in a crowd share one. */
  #spreadsLater(group: string): boolean {
    return this.#journal.isBusy || this.#unspread.has(group);
  }

  #putOff(state: GroupState): void {
    if (!this.#unspread.has(state.group)) this.#tell('spread-put-off', state, []);
    this.#unspread.add(state.group);
  }

  #spread(): void {
    for (const group of this.#unspread) {
      if (!this.#journal.isTaking) return;
      this.#unspread.delete(group);
      const state = this.#groups.get(group) ?? emptyGroup(group);
      this.#commit(group, decideTopicsChanged(state, this.#options.image()).records);
    }
  }

  #remove(state: GroupState, members: readonly string[], done?: Committed): void {
    const spreadsLater = this.#spreadsLater(state.group);
    if (spreadsLater) this.#putOff(state);
    const { records } = decideRemoval(state, members, this.#options.image(), { spreadsLater });
    this.#commit(state.group, records, done);
  }

  #committed(group: string, records: readonly GroupRecord[]): Promise<void> {
    if (records.length === 0) this.#journal.checkCommitting();
    return new Promise((resolve, reject) => {
      this.#commit(group, records, (error) => {
        if (error === undefined) resolve();
        else reject(error);
      });
    });
  }

  /** Applies a decision; members whose assignment it changes hear of it once it is committed. */
  #commit(group: string, records: readonly GroupRecord[], done?: Committed): void {
    if (records.length === 0 && done === undefined) return;
    const nowMs = this.#options.clock.wall();
    for (const record of records) {
      replay(this.#groups, record, nowMs);
      // Who left or fell silent has been told; what is left is a process that another one replaced.
      if (record.kind === 'member-removed')
        this.#sessions.remove(group, record.member)?.end(errorOf(replaced));
    }
    const tell = records.flatMap((record) =>
      record.kind === 'member' ? [this.#assignment(group, record.member.member)] : [],
    );
    this.#journal.append(records, (error) => {
      for (const one of tell) one(error);
      done?.(error);
    });
  }

  /** Tells what a member may hold now, once committed, on its present line: a later one may find it lost. */
  #assignment(group: string, name: string): Committed {
    const state = this.#groups.get(group);
    const member = state?.members.get(name);
    if (state === undefined || member === undefined) return () => undefined;
    const { generation } = state;
    const line = this.#sessions.lineOf(group, name);
    return (error) => {
      const isSameLine = line === this.#sessions.lineOf(group, name);
      // Not copied before: thousands of these may wait for replicas.
      if (error === undefined && isSameLine) line?.assign(generation, assignmentOf(member));
    };
  }

  #tell(event: GroupEvent['event'], { group, generation }: GroupState, members: string[]): void {
    this.#options.onEvent({ event, group, members, generation });
  }

  #ready(group: string): GroupState | undefined {
    return this.isReady ? this.#groups.get(group) : undefined;
  }

  #throwUnlessReady(): void {
    if (this.#phase === 'loading')
      throw new HighwaterError('COORDINATOR_LOADING', 'the group log is being read');
    if (!this.isReady)
      throw new HighwaterError('NOT_COORDINATOR', 'this broker does not lead the group log');
    this.#journal.checkRoom();
  }
}
