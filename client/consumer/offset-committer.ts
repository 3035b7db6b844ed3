/**
 * Commits of one member: what comes while one is under way goes together with the next. A commit is told
 * as done when the coordinator has it in every in-sync replica, and refused when the partition has been
 * given to somebody else (rule B6.7). Offsets of a partition never go back, unless the user seeks.
 *
 * Invariant: a commit is sent under a generation of the session in which its partition was held. So the
 * coordinator refuses one that comes after somebody else has held the partition. Where this member was given it anew
 * the coordinator would take it: there the commit has to continue what the group has by then.
 */
import type { OffsetCommit } from '../../proto/generated/highwater/v1/group.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { leaderEpoch, type Offset } from '../../proto/model/offset.ts';
import { partitionKey } from '../metadata/cluster-view.ts';
import { commitNote } from './commit-note.ts';
import { commitsOf } from './commits-of.ts';
import type { HandledUpTo } from './core/offset-tracker.ts';
import type { ReadEpochs } from './core/read-epochs.ts';
import type { CoordinatorClient } from './group-line.ts';
import type { OwnedPartition } from './owned-partition.ts';

interface Pending {
  readonly owned: OwnedPartition;
  /** Of the partition when the commit was asked for. */
  readonly course: symbol;
  /** Of that course. */
  readonly epochs: ReadEpochs;
  upTo: HandledUpTo;
  readonly waiters: { resolve(): void; reject(error: HighwaterError): void }[];
}

/** A commit is tried again over changes of the coordinator for so long. */
const commitMsMax = 30_000;

export class OffsetCommitter {
  readonly #line: CoordinatorClient;
  readonly #identity: () => {
    readonly group: string;
    readonly member: string;
    readonly generation: number;
  };
  /** By course: what was asked for before a seek leaves before what was asked for after it. */
  #pending = new Map<symbol, Pending>();
  /** By partition, how many of its commits are asked for and not over. */
  readonly #underWay = new Map<string, number>();
  /** Of the last commit that was sent: an attempt that is held up on its way must not undo a later one. */
  #sequence = 0;
  #isRunning = false;
  #turn: Promise<void> = Promise.resolve();

  constructor(
    line: CoordinatorClient,
    identity: () => {
      readonly group: string;
      readonly member: string;
      readonly generation: number;
    },
  ) {
    this.#line = line;
    this.#identity = identity;
  }

  /** Some commit is asked for and has no outcome. */
  get isUnderWay(): boolean {
    return this.#underWay.size > 0;
  }

  /** Commits that everything below is handled. */
  commit(owned: OwnedPartition, upTo: HandledUpTo): Promise<void> {
    const { course, epochs } = owned;
    const known = this.#pending.get(course);
    if (known === undefined && isCommitted({ owned, course, upTo })) return Promise.resolve();
    if (known === undefined) this.#count(owned, 1);
    return new Promise((resolve, reject) => {
      const pending = known ?? { owned, course, epochs, upTo, waiters: [] };
      if (upTo.offset > pending.upTo.offset) pending.upTo = upTo;
      pending.waiters.push({ resolve, reject });
      this.#pending.set(course, pending);
      if (!this.#isRunning) void this.#run();
    });
  }

  /** Commits that the group goes on where the partition stands, before anything is read there. */
  pin(owned: OwnedPartition): Promise<void> {
    const { offset, epoch } = owned.next;
    return this.commit(owned, { offset, leaderEpoch: epoch ?? leaderEpoch(0) });
  }

  /** Resolves once no commit of the partition is under way, of this holding of it or of an earlier one. */
  async settled(key: string): Promise<void> {
    while (this.#underWay.has(key)) {
      await Promise.resolve();
      await this.#turn;
    }
  }

  /** The session is over: what has not been sent is refused. What has been is still tried to its end. */
  endSession(): void {
    const waiting = [...this.#pending.values()];
    this.#pending = new Map();
    for (const one of waiting) {
      this.#count(one.owned, -1);
      fail(one, new HighwaterError('STALE_GENERATION', 'the session of this member is over'));
    }
  }

  #count({ key }: OwnedPartition, change: 1 | -1): void {
    const count = (this.#underWay.get(key) ?? 0) + change;
    if (count === 0) this.#underWay.delete(key);
    else this.#underWay.set(key, count);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    // What the same turn asks for goes together.
    await Promise.resolve();
    while (this.#pending.size > 0) {
      const pending = [...this.#pending.values()];
      this.#pending = new Map();
      const batch: Pending[] = [];
      for (const one of pending) {
        // What was under way when it was asked for has said as much.
        if (isCommitted(one)) done(one);
        else batch.push(one);
      }
      if (batch.length > 0) this.#turn = this.#send(batch);
      await this.#turn;
      for (const { owned } of pending) this.#count(owned, -1);
    }
    this.#isRunning = false;
  }

  async #send(pending: readonly Pending[]): Promise<void> {
    let batch = pending;
    try {
      const identity = this.#identity();
      if (batch.some(({ owned }) => owned.isGivenAnew))
        batch = await this.#continuing(batch, identity);
      if (batch.length === 0) return;
      const offsets = batch.map(
        ({ owned, epochs, upTo }): OffsetCommit => ({
          topicId: owned.topic.topicId,
          topic: '',
          partition: partitionNumber(owned.partition),
          position: upTo,
          note: commitNote(owned.partitionsThen, epochs.below(upTo.offset)),
        }),
      );
      const request = { ...identity, offsets, sequence: ++this.#sequence };
      const refusals = await this.#line.commit(request, commitMsMax);
      batch.forEach((pending, index) => {
        const refusal = refusals[index];
        if (refusal === undefined) done(pending);
        else fail(pending, refusal);
      });
    } catch (caught) {
      const error = HighwaterError.from(caught);
      for (const one of batch) fail(one, error);
    }
  }

  /** Refuses what would take the group back, or past what it is to handle again; the rest may be sent. */
  async #continuing(
    batch: readonly Pending[],
    identity: { readonly group: string; readonly generation: number },
  ): Promise<readonly Pending[]> {
    const anew = batch.filter(({ owned }) => owned.isGivenAnew);
    const places = anew.map(({ owned: { topic, partition } }) => ({ ...topic, partition }));
    const commits = await commitsOf(this.#line, identity, places);
    const found = new Map(
      commits.map((one) => [partitionKey(one.topicId, one.partition), one.position?.offset]),
    );
    const refused = new Set(anew.filter((one) => !continues(one, found.get(one.owned.key))));
    const error = new HighwaterError('STALE_GENERATION', 'the group has gone on elsewhere');
    for (const one of refused) fail(one, error);
    return batch.filter((one) => !refused.has(one));
  }
}

/** True unless others have committed more than that meanwhile, or somebody has reset or deleted the group. */
function continues({ owned, upTo }: Pending, found: Offset | undefined): boolean {
  const { committed } = owned;
  if (committed === undefined || found === undefined) return committed === found;
  return found >= committed && found <= upTo.offset;
}

function isCommitted({ owned, course, upTo }: Omit<Pending, 'epochs' | 'waiters'>): boolean {
  return owned.course === course && owned.committed !== undefined && upTo.offset <= owned.committed;
}

function done({ owned, course, upTo, waiters }: Pending): void {
  const isFurther = owned.committed === undefined || upTo.offset > owned.committed;
  if (owned.course === course && isFurther) owned.committed = upTo.offset;
  for (const waiter of waiters) waiter.resolve();
}

function fail({ owned, waiters }: Pending, error: HighwaterError): void {
  const { topic, partition } = owned.place;
  const told = new HighwaterError(error.code, `commit of ${topic}/${partition}: ${error.message}`, {
    cause: error,
    facts: { ...error.facts, topic, partition },
    outcome: error.outcome,
  });
  for (const waiter of waiters) waiter.reject(told);
}
