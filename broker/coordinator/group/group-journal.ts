/**
 * Appends of a shard: what one turn decides leaves as one batch, and a decision about members is never cut
 * in two, so a replay sees all of it or nothing. Callbacks run in the order of the decisions.
 *
 * Invariant: after a failure nothing more is appended or called back as committed; the shard is to be
 * read anew, since some of what failed may be in the log all the same.
 */

import { copyUnpooled } from '../../../proto/model/buffer-retention.ts';
import { asMaybeWritten, type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { defaultLogLimits } from '../../storage/log-config.ts';
import type { GroupRecord } from './core/group-state.ts';
import type { GroupLog, LogRefusal } from './group-log.ts';
import { encodeGroupRecord, type StoredRecord } from './record-codec.ts';

/** Called once: without an error when everything decided so far is committed. */
export type Committed = (error: HighwaterError | undefined) => void;

export interface GroupJournalOptions {
  readonly log: GroupLog;
  readonly clock: Clock;
  /** The journal is busy while more than this waits for its commitment. */
  readonly busyBytes?: number | undefined;
}

interface Entry {
  readonly records: readonly StoredRecord[];
  readonly bytes: number;
  readonly done: Committed;
}

/** Room that a record takes beside key and value, at most. */
const recordOverhead = 64;
/**
 * Bytes that wait for their commitment; beyond it decisions are OVERLOADED. With the decision that crosses it they
 * stay within what a log keeps unstored: an append that is refused would end the shard.
 */
const pendingBytesMax = defaultLogLimits.maxUnstoredBytesPerLog - limits.maxBatchBytes;
/** About the members of a group of 3,000 partitions. */
const busyBytesDefault = 256 * 1024;
/** Members that come back while a batch waits for replicas, which may take days; more are OVERLOADED. */
const heldUpMax = 10_000;
/** Offsets of one part: with the longest notes they fit into one batch. */
const partMax = 500;
/** Facts that mean the same if what was decided with them is not there yet; the head of a group goes last. */
const apart: ReadonlySet<GroupRecord['kind']> = new Set([
  'offset',
  'offset-removed',
  'head-removed',
]);
/** Says nothing of any group: that the log takes it proves that no other broker led before. */
const proof: readonly GroupRecord[] = [{ kind: 'head-removed', group: '' }];

export class GroupJournal {
  readonly #log: GroupLog;
  readonly #clock: Clock;
  readonly #busyBytes: number;
  readonly #onFailure: (code: ErrorCode) => void;
  #collected: Entry[] = [];
  readonly #flights: Committed[][] = [];
  #pendingBytes = 0;
  #failure: HighwaterError | undefined;

  constructor(options: GroupJournalOptions, onFailure: (code: ErrorCode) => void) {
    this.#log = options.log;
    this.#clock = options.clock;
    this.#busyBytes = options.busyBytes ?? busyBytesDefault;
    this.#onFailure = onFailure;
  }

  /** So much waits for its commitment that what can be put off is better decided together. */
  get isBusy(): boolean {
    return this.#pendingBytes > this.#busyBytes;
  }

  /** Throws while too much waits for its commitment: nothing more is to be decided. */
  checkRoom(): void {
    if (this.#pendingBytes <= pendingBytesMax && this.#heldUp < heldUpMax) return;
    const text = 'too many changes of groups wait for their commitment';
    throw new HighwaterError('OVERLOADED', text);
  }

  /** False while there is no room for a change, or the log would refuse it. */
  get isTaking(): boolean {
    return this.#pendingBytes <= pendingBytesMax && this.#log.refusal === undefined;
  }

  /** Throws while the log would refuse a change. */
  checkTaking(): void {
    const { refusal } = this.#log;
    if (refusal !== undefined) throw errorOf(refusal);
  }

  /** Throws while what was decided waits for replicas that are missing: so long nothing of it can be told. */
  checkCommitting(): void {
    if (this.#heldUp > 0) throw errorOf('NOT_ENOUGH_REPLICAS');
  }

  /** Calls back once no other coordinator can have been there before this call. */
  confirm(done: Committed): void {
    if (this.#log.isLeaseHeld) done(this.#failure);
    else this.append([], done);
  }

  /** Appends the records of one decision; with none, calls back once all earlier ones are committed. */
  append(decided: readonly GroupRecord[], done: Committed): void {
    if (this.#failure !== undefined) {
      done(this.#failure);
      return;
    }
    const isUnproven = decided.length === 0 && !this.#log.isLeaseHeld;
    const refusal = isUnproven ? this.#log.refusal : undefined;
    if (refusal !== undefined) {
      done(errorOf(refusal));
      return;
    }
    const records = isUnproven ? proof : decided;
    const last = this.#flights.at(-1);
    if (records.length === 0 && this.#collected.length === 0) {
      if (last === undefined) done(undefined);
      else last.push(done);
      return;
    }
    if (this.#collected.length === 0) this.#clock.soon(() => this.#flush());
    const parts = partsOf(records);
    for (const [at, part] of parts.entries())
      this.#collect(part, at === parts.length - 1 ? done : () => undefined);
  }

  /** Fails everything that is not committed. What the log has taken stays there: the next leader may commit it. */
  close(error: HighwaterError): void {
    if (this.#failure !== undefined) return;
    this.#failure = error;
    const [appended, collected] = [this.#flights.splice(0).flat(), this.#collected.splice(0)];
    const unsure = asMaybeWritten(error);
    for (const done of appended) done(unsure);
    for (const { done } of collected) done(error);
  }

  /** How many wait for the last batch, if too few replicas are in sync to commit it. */
  get #heldUp(): number {
    const waiting = this.#flights.at(-1)?.length ?? 0;
    return waiting > 0 && this.#log.refusal === 'NOT_ENOUGH_REPLICAS' ? waiting : 0;
  }

  /** Counted from here on: one turn may bring any number of decisions. */
  #collect(part: readonly GroupRecord[], done: Committed): void {
    const records = part.map(encodeGroupRecord);
    const bytes = records.reduce((sum, record) => sum + bytesOf(record), 0);
    this.#pendingBytes += bytes;
    this.#collected.push({ records, bytes, done });
  }

  #flush(): void {
    const entries = this.#collected;
    this.#collected = [];
    let builder = new BatchBuilder({ maxBytes: limits.maxBatchBytes });
    let dones: Committed[] = [];
    for (const [at, { records, bytes, done }] of entries.entries()) {
      this.#pendingBytes -= bytes;
      if (builder.recordCount > 0 && builder.byteLength + bytes > limits.maxBatchBytes) {
        this.#send(builder, dones);
        builder = new BatchBuilder({ maxBytes: limits.maxBatchBytes });
        dones = [];
      }
      dones.push(done);
      for (const { key, value } of records) {
        if (builder.append(this.#clock.wall(), key, value)) continue;
        // What was decided behind it is over as well.
        const over = [...dones, ...entries.slice(at + 1).map((entry) => entry.done)];
        if (this.#board(over)) this.#fail('RECORD_TOO_LARGE');
        return;
      }
    }
    this.#send(builder, dones);
  }

  /** False: the log has refused an earlier batch of this turn at once, and these have been told so. */
  #board(dones: Committed[]): boolean {
    if (this.#failure === undefined) this.#flights.push(dones);
    else for (const done of dones) done(this.#failure);
    return this.#failure === undefined;
  }

  #send(builder: BatchBuilder, dones: Committed[]): void {
    if (!this.#board(dones)) return;
    // The tail cache counts the batch, and not the room that the builder had left.
    const batch = copyUnpooled(builder.seal());
    this.#pendingBytes += batch.length;
    this.#log.append(batch, (failure) => {
      this.#pendingBytes -= batch.length;
      if (failure !== undefined) this.#fail(failure);
      else if (this.#failure === undefined) this.#land();
    });
  }

  /** Batches are acknowledged in the order in which they were appended. */
  #land(): void {
    for (const done of this.#flights.shift() ?? []) done(undefined);
  }

  #fail(code: ErrorCode): void {
    if (this.#failure !== undefined) return;
    this.close(
      new HighwaterError('NOT_COORDINATOR', 'the group log did not take the change', {
        outcome: 'maybe-written',
        facts: { cause: code },
      }),
    );
    this.#onFailure(code);
  }
}

const refusalTexts: Readonly<Record<LogRefusal, string>> = {
  NOT_ENOUGH_REPLICAS: 'the group log has too few replicas in sync',
  DISK_FULL: 'the disk of the group log is full',
  OVERLOADED: 'the group log has no room for a change at the moment',
};

function errorOf(refusal: LogRefusal): HighwaterError {
  return new HighwaterError(refusal, refusalTexts[refusal]);
}

/** Offsets stand each for itself, and any number of them may be committed or removed together. */
function partsOf(records: readonly GroupRecord[]): readonly (readonly GroupRecord[])[] {
  const isWhole = records.some(({ kind }) => !apart.has(kind));
  if (isWhole || records.length <= partMax) return [records];
  const parts: (readonly GroupRecord[])[] = [];
  for (let at = 0; at < records.length; at += partMax) parts.push(records.slice(at, at + partMax));
  return parts;
}

function bytesOf({ key, value }: StoredRecord): number {
  return key.length + (value?.length ?? 0) + recordOverhead;
}
