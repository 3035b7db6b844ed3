/** The safety properties of Raft, checked after every event of a quorum simulation. */
import type { LogEntry, LogView } from '../../../controller/raft/core/log.ts';
import type { Envelope } from '../../../controller/raft/core/messages.ts';
import type { RaftState } from '../../../controller/raft/core/state.ts';
import { activeConfigurations } from '../../../controller/raft/core/step-context.ts';
import type { Configuration, VoterId } from '../../../controller/raft/core/voter.ts';
import type { LogIndex } from '../../../proto/model/offset.ts';
import { hashAfter } from '../quorum/hash-machine.ts';
import type { DurableQuorum, Member } from '../quorum/member.ts';
import { type Checker, Violation, type World } from '../world.ts';

/**
 * State machine safety: all members commit the same entry at each index. Members at the same
 * applied index also have the same state, whether replayed or restored from a snapshot
 * (rule snapshot-equals-replay). Other checkers use the combined log as their reference.
 */
export class CommittedLog implements Checker {
  readonly name = 'state-machine-safety';
  /** The entry committed at index i + 1, and the state after it. */
  readonly entries: {
    readonly entry: LogEntry;
    readonly hash: number;
    /** The term in which the entry was committed, which may be later than its own. */
    readonly committedIn: number;
  }[] = [];
  /** Called when a member is the first to commit new entries. */
  onExtended: (member: Member, state: RaftState) => void = () => {};
  readonly #members: readonly Member[];
  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  get lastIndex(): number {
    return this.entries.length;
  }

  check(): void {
    for (const member of this.#members) {
      const fresh = member.replica.fresh.splice(0);
      const before = this.lastIndex;
      for (const entry of fresh) this.#compare(member, entry);
      const state = member.quorum?.state;
      if (this.lastIndex > before && state !== undefined) this.onExtended(member, state);
      if (fresh.length > 0) this.#compareReplica(member);
    }
  }

  #compare(member: Member, entry: LogEntry): void {
    const known = this.entries[entry.index - 1];
    if (known === undefined) this.#extend(member, entry);
    else if (known.hash !== hashAfter(this.entries[entry.index - 2]?.hash ?? 0, entry)) {
      throw new Violation(
        this.name,
        `${member.id} committed a different entry at index ${entry.index}`,
      );
    }
  }

  #extend(member: Member, entry: LogEntry): void {
    if (entry.index !== this.entries.length + 1) {
      throw new Violation(
        this.name,
        `${member.id} committed index ${entry.index} before its predecessor`,
      );
    }
    const hash = hashAfter(this.entries.at(-1)?.hash ?? 0, entry);
    const committedIn = member.quorum?.state.hard.term ?? Number.POSITIVE_INFINITY;
    this.entries.push({ entry, hash, committedIn });
  }

  #compareReplica({ id, replica }: Member): void {
    const expected = replica.appliedIndex === 0 ? 0 : this.entries[replica.appliedIndex - 1]?.hash;
    if (expected === replica.hash) return;
    throw new Violation(
      'snapshot-equals-replay',
      `${id} has a different state at index ${replica.appliedIndex}`,
    );
  }
}

/**
 * Checks that an entry is durable on a majority, counting stopped members, when it commits (rule raft-invariants).
 */
export function checkDurableCommits(members: readonly Member[], committed: CommittedLog): void {
  committed.onExtended = (_member, state) => {
    const last = committed.entries.at(-1)?.entry;
    if (last === undefined) return;
    const holders = members.filter((member) => holds(member, last.index, last.term));
    // A newer configuration may have been appended since the one that committed the entry.
    const isOnMajority = activeConfigurations(state).some(({ voters }) => {
      const count = voters.filter(({ id }) => holders.some((member) => member.id === id)).length;
      return count * 2 > voters.length;
    });
    if (isOnMajority) return;
    const where = holders.map(({ id }) => id).join(' and ');
    throw new Violation(
      'commit-is-durable',
      `entry ${last.index} is only on the disks of ${where}`,
    );
  };
}

/**
 * Damage can strike between a flush and the commit that counts it, which is no worse than just after
 * the commit. The flush then counts while the member knows of the damage, because it gives no vote that
 * its whole log would have refused (rule damaged-voter-never-leads).
 */
function holds({ durable, formerLogs }: Member, index: LogIndex, term: number): boolean {
  if (durable === undefined) return false;
  const logs = durable.hard.damage === undefined ? [durable.log] : [durable.log, ...formerLogs];
  return logs.some((log) => index <= log.base.index || log.termAt(index) === term);
}

/**
 * Checks that each term has at most one leader, across restarts, and that a new leader holds every
 * committed entry (leader completeness).
 */
export class ElectionSafetyChecker implements Checker {
  readonly name = 'election-safety';
  readonly leaders = new Map<number, VoterId>();
  readonly #world: World;
  readonly #members: readonly Member[];
  readonly #committed: CommittedLog;
  readonly #seen = new Map<Member, RaftState>();

  constructor(world: World, members: readonly Member[], committed: CommittedLog) {
    this.#world = world;
    this.#members = members;
    this.#committed = committed;
  }

  check(): void {
    for (const member of this.#members) {
      const state = member.quorum?.state;
      if (state === undefined || this.#seen.get(member) === state) continue;
      this.#seen.set(member, state);
      if (state.role.kind !== 'leader' || this.leaders.get(state.hard.term) === member.id) continue;
      this.#checkNewLeader(member, state);
    }
  }

  #checkNewLeader({ id }: Member, state: RaftState): void {
    const { term } = state.hard;
    const other = this.leaders.get(term);
    if (other !== undefined) {
      throw new Violation(this.name, `${id} and ${other} both lead term ${term}`);
    }
    this.leaders.set(term, id);
    this.#world.reach('elected');
    for (const { entry, committedIn } of this.#committed.entries) {
      // A paused candidate may learn that it won only after later terms have committed entries.
      if (entry.index <= state.log.base.index || committedIn >= term) continue;
      if (state.log.termAt(entry.index) !== entry.term) {
        const where = `${entry.index} of term ${entry.term}`;
        throw new Violation('leader-completeness', `${id} leads term ${term} without ${where}`);
      }
    }
  }
}

/**
 * Log matching: an index and term identify one entry and its whole prefix. Comparing each entry and
 * the term before it is enough, by induction.
 */
export class LogMatchingChecker implements Checker {
  readonly name = 'log-matching';
  readonly #members: readonly Member[];
  readonly #seen = new Map<Member, LogView>();
  readonly #known = new Map<string, { readonly hash: number; readonly termBefore: number }>();

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  check(): void {
    for (const member of this.#members) {
      const log = member.quorum?.state.log;
      if (log === undefined || this.#seen.get(member) === log) continue;
      const before = this.#seen.get(member);
      this.#seen.set(member, log);
      this.#compare(member, log, before);
    }
  }

  #compare(member: Member, log: LogView, before: LogView | undefined): void {
    for (let index = log.lastIndex; index > log.base.index; index--) {
      const entry = log.entryAt(index);
      if (entry === undefined)
        throw new Violation(this.name, `${member.id} has a hole at ${index}`);
      // This entry and all earlier ones were already checked.
      if (before?.entryAt(index) === entry) return;
      const termBefore = log.termAt((index - 1) as LogIndex) ?? 0;
      const key = `${index}/${entry.term}`;
      const hash = hashAfter(0, entry);
      const known = this.#known.get(key);
      if (known === undefined) this.#known.set(key, { hash, termBefore });
      else if (known.hash !== hash || known.termBefore !== termBefore) {
        throw new Violation(this.name, `${member.id} has a different entry or prefix at ${key}`);
      }
    }
  }
}

/**
 * Checks that terms and votes hold across crashes, and that no message is sent before the state it
 * depends on is flushed (rules raft-invariants and flush-before-send).
 */
export class VoteChecker implements Checker {
  readonly name = 'votes';
  readonly #world: World;
  readonly #members: readonly Member[];
  readonly #seen = new Map<Member, RaftState>();
  /** The highest term in which each member has sent a message. */
  readonly #highestSentTerm = new Map<VoterId, number>();
  /** Whom a member voted for, by member and term. */
  readonly #voted = new Map<string, VoterId>();

  constructor(world: World, members: readonly Member[]) {
    this.#world = world;
    this.#members = members;
    for (const member of members) {
      member.onSend = (message, durable) => this.#checkMessage(message, durable);
    }
  }

  check(): void {
    for (const member of this.#members) {
      const state = member.quorum?.state;
      const before = this.#seen.get(member);
      if (state === undefined || before === state) continue;
      this.#seen.set(member, state);
      const { term } = state.hard;
      if (term < (this.#highestSentTerm.get(member.id) ?? 0)) {
        throw new Violation('term-monotonic', `${member.id} went back to term ${term}`);
      }
    }
  }

  #checkMessage(message: Envelope, durable: DurableQuorum | undefined): void {
    const { from, to, term, body } = message;
    if (body.kind === 'vote-request') this.#vote(from, from, term);
    if (body.kind === 'vote-response' && body.isGranted) this.#vote(from, to, term);
    const isPreVote = body.kind === 'pre-vote-request' || body.kind === 'pre-vote-response';
    if (!isPreVote)
      this.#highestSentTerm.set(from, Math.max(term, this.#highestSentTerm.get(from) ?? 0));
    this.#checkDurable(message, durable);
  }

  #vote(voter: VoterId, candidate: VoterId, term: number): void {
    const key = `${voter} ${term}`;
    const before = this.#voted.get(key);
    if (before !== undefined && before !== candidate) {
      this.#world.fail(
        'one-vote-a-term',
        `${voter} voted for ${before} and ${candidate} in ${term}`,
      );
    }
    this.#voted.set(key, candidate);
  }

  #checkDurable({ from, to, term, body }: Envelope, durable: DurableQuorum | undefined): void {
    const hard = durable?.hard;
    // A later term on disk prevents a second vote just as the stored vote does.
    const isDurable = (vote: VoterId) =>
      hard !== undefined && (hard.term > term || (hard.term === term && hard.vote === vote));
    if (body.kind === 'vote-response' && body.isGranted && !isDurable(to)) {
      this.#world.fail('sent-before-flushed', `${from} granted a vote before persisting it`);
    }
    if (body.kind === 'vote-request' && !isDurable(from)) {
      this.#world.fail('sent-before-flushed', `${from} requested votes before persisting its term`);
    }
    if (body.kind !== 'append-accepted' || durable === undefined) return;
    // The same flush may include a later leader's truncation of these entries.
    if (durable.hard.term > term) return;
    if (body.matchIndex > durable.log.lastIndex) {
      this.#world.fail(
        'sent-before-flushed',
        `${from} acknowledged entries before persisting them`,
      );
    }
  }
}

/**
 * Checks that consecutive configurations differ by at most one voter, so that their majorities
 * overlap, and that a leader has at most one uncommitted configuration (rule majorities-intersect).
 */
export class ConfigurationChecker implements Checker {
  readonly name = 'configurations';
  readonly #members: readonly Member[];
  readonly #seen = new Map<Member, readonly Configuration[]>();

  constructor(members: readonly Member[]) {
    this.#members = members;
  }

  check(): void {
    for (const member of this.#members) {
      const state = member.quorum?.state;
      if (state === undefined || this.#seen.get(member) === state.configurations) continue;
      this.#seen.set(member, state.configurations);
      this.#compare(member, state);
    }
  }

  #compare({ id }: Member, { configurations, commitIndex, role }: RaftState): void {
    for (const [at, later] of configurations.entries()) {
      const earlier = configurations[at - 1];
      // A member that has not joined yet starts with an empty configuration.
      if (earlier === undefined || earlier.voters.length === 0) continue;
      if (distance(earlier, later) > 1) {
        throw new Violation(
          this.name,
          `${id}: configurations ${earlier.index} and ${later.index} differ by more than one voter`,
        );
      }
    }
    const uncommitted = configurations.filter(({ index }) => index > commitIndex);
    // Ignore the bootstrap entry, which stays uncommitted until the first leader commits.
    if (role.kind === 'leader' && uncommitted.filter(({ index }) => index > 1).length > 1) {
      throw new Violation(
        this.name,
        `${id} has ${uncommitted.length} configurations that are not committed`,
      );
    }
  }
}

function distance(a: Configuration, b: Configuration): number {
  const ids = new Set(a.voters.map(({ id }) => id));
  const added = b.voters.filter(({ id }) => !ids.has(id)).length;
  const removed = ids.size - (b.voters.length - added);
  return added + removed;
}
