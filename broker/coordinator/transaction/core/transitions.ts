/**
 * The coordinator's decisions. Each takes the state of one transactional ID and returns the next.
 *
 * With transaction version 2 (TV2, KIP-890) every transaction ends with an epoch bump, so a delayed
 * request cannot affect the next one. With TV1 the epoch changes only to fence a producer.
 *
 * No producer is ever given `maxEpoch`. That leaves one epoch for the marker that fences it, so a
 * timeout can always abort without waiting for the controller to allocate a producer ID.
 */

import { anonymousTransactionPrefix } from '../../../../proto/model/coordination/transactional-id.ts';
import type { ErrorCode } from '../../../../proto/model/errors.ts';
import type { ProducerId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { producerEpoch } from '../../../../proto/model/offset.ts';
import {
  decidedTransactions,
  isEnding,
  isSameProducer,
  isUnfinished,
  type Participant,
  type ProducerIdentity,
  participantName,
  type TransactionState,
} from './transaction-state.ts';

export interface TransitionContext {
  readonly wallMs: number;
  readonly maxEpoch: number;
  /** An unused producer ID, supplied after a decision has asked for one. */
  readonly freshProducerId?: ProducerId | undefined;
}

export type Transition =
  /** `state` is the same object as before if nothing has to be written. */
  | { readonly kind: 'accepted'; readonly state: TransactionState }
  | { readonly kind: 'rejected'; readonly code: ErrorCode; readonly reason: string }
  /** Decide again once the oldest transaction has finished, or with a fresh producer ID. */
  | { readonly kind: 'needs-markers' | 'needs-producer-id' };

export interface InitRequest {
  readonly timeoutMs: number;
  /** Set by a running producer that recovers from a failure (KIP-360). */
  readonly current?: ProducerIdentity | undefined;
  readonly instanceId: string;
  readonly owner: string;
}

export interface EnlistRequest extends ProducerIdentity {
  readonly participants: readonly Participant[];
  /** False only checks that the participants were added before. */
  readonly addsParticipant: boolean;
  readonly revision: number;
}

export interface EndRequest extends ProducerIdentity {
  readonly isCommit: boolean;
  /** True for TV2. */
  readonly bumpsEpoch: boolean;
}

/** What the coordinator knows about a participant's unresolved writes. Empty if nothing. */
export interface InquiryResult {
  /** The number of the transaction for which the participant will get a marker. */
  readonly unfinishedNumber?: number | undefined;
  /** The outcome of a finished transaction. */
  readonly isCommit?: boolean | undefined;
}

/** No later producer will reuse a generated ID, so it is forgotten sooner. */
const anonymousRetentionMs = 3_600_000;
const unknownId = reject('UNKNOWN_TRANSACTIONAL_ID', 'it was never initialized, or has expired');

/** Gives the ID to a producer. One epoch bump fences its predecessor and aborts what that left open. */
export function decideInit(
  state: TransactionState | undefined,
  request: InitRequest,
  context: TransitionContext,
): Transition {
  const { current, instanceId, owner, timeoutMs } = request;
  if (state !== undefined) {
    const isRetry =
      current === undefined
        ? instanceId !== '' && instanceId === state.instanceId
        : isSameProducer(state.previous, current);
    if (isRetry) return resume(state, context);
    if (current !== undefined && !isCurrent(state, current, context))
      return rejectStale(state, current);
    if (isEnding(state)) return { kind: 'needs-markers' };
  }
  const producer = nextIdentity(state?.producer, context);
  if (producer === undefined) return { kind: 'needs-producer-id' };
  return accept({
    ...(state ?? { writer: producer, number: 0, participants: [], revision: 0, startedAtMs: 0 }),
    phase: state?.phase === 'open' ? 'aborting' : 'empty',
    producer,
    previous: current,
    instanceId,
    owner,
    timeoutMs,
    updatedAtMs: context.wallMs,
  });
}

/** Adds participants to the open transaction, or opens one with them. */
export function decideEnlist(
  state: TransactionState | undefined,
  request: EnlistRequest,
  context: TransitionContext,
): Transition {
  if (state === undefined) return unknownId;
  if (!isCurrent(state, request, context)) return rejectStale(state, request);
  const isOpen = state.phase === 'open';
  const added = new Map(request.participants.map((each) => [participantName(each), each]));
  if (isOpen) for (const known of state.participants) added.delete(participantName(known));
  const [missing] = added.keys();
  if (missing === undefined) return accept(state);
  if (!request.addsParticipant)
    return reject('INVALID_TRANSACTION_STATE', `${missing} was not added to an open transaction`);
  const participants = [...(isOpen ? state.participants : []), ...added.values()];
  const [earlier, alsoDecided] = decidedTransactions(state);
  const canOverlap =
    earlier === undefined ||
    (alsoDecided === undefined &&
      !isSameProducer(earlier.writer, state.producer) &&
      // One record stores the participants of both transactions, so they share the limit.
      earlier.participants.length + participants.length <= limits.maxTransactionParticipants);
  if (!canOverlap) return { kind: 'needs-markers' };
  if (participants.length > limits.maxTransactionParticipants)
    return reject(
      'INVALID_REQUEST',
      `the transaction would span ${participants.length} partitions and groups; expected at most ${limits.maxTransactionParticipants}`,
    );
  return accept({
    ...state,
    ...(isOpen ? {} : { number: state.number + 1, startedAtMs: context.wallMs }),
    phase: 'open',
    previous: undefined,
    writer: state.producer,
    participants,
    earlier,
    revision: Math.max(state.revision, request.revision),
    updatedAtMs: context.wallMs,
  });
}

/** Commits or aborts at the producer's request. A retry succeeds, and the opposite outcome fails. */
export function decideEnd(
  state: TransactionState | undefined,
  request: EndRequest,
  context: TransitionContext,
): Transition {
  if (state === undefined) return unknownId;
  const { isCommit, bumpsEpoch } = request;
  const hasSameOutcome = outcomeOf(state) === isCommit;
  if (bumpsEpoch && isSameProducer(state.previous, request)) {
    if (hasSameOutcome) return resume(state, context);
    if (outcomeOf(state) === true) return rejectEnd(state, isCommit);
  }
  if (!isCurrent(state, request, context)) return rejectStale(state, request);
  if (state.phase !== 'open') {
    if (!bumpsEpoch && hasSameOutcome) return accept(state);
    // A TV2 producer may abort without knowing whether any write arrived. The bump fences them.
    if (!bumpsEpoch || isCommit) return rejectEnd(state, isCommit);
    if (isEnding(state)) return { kind: 'needs-markers' };
  }
  const producer = bumpsEpoch ? nextIdentity(state.producer, context) : state.producer;
  if (producer === undefined) return { kind: 'needs-producer-id' };
  return accept({
    ...state,
    phase: isCommit ? 'committing' : 'aborting',
    number: state.phase === 'open' ? state.number : state.number + 1,
    producer,
    previous: bumpsEpoch ? state.producer : undefined,
    writer: state.producer,
    updatedAtMs: context.wallMs,
  });
}

/**
 * Aborts transaction `number` for a timeout or an operator. The epoch bump keeps its producer from
 * committing the remaining writes as a new transaction, but lets it recover (KIP-588).
 */
export function decideForcedAbort(
  state: TransactionState | undefined,
  number: number,
  { wallMs }: TransitionContext,
): Transition {
  if (state === undefined) return unknownId;
  if (state.number !== number)
    return reject(
      'INVALID_TRANSACTION_STATE',
      `cannot abort transaction ${number}: the latest is ${state.number}`,
    );
  if (outcomeOf(state) === false) return accept(state);
  if (state.phase !== 'open') return rejectEnd(state, false);
  const { producer } = state;
  return accept({
    ...state,
    phase: 'aborting',
    producer: bump(producer),
    previous: producer,
    updatedAtMs: wallMs,
  });
}

/** The state once every participant has the marker of the oldest decided transaction. */
export function finishTransaction(state: TransactionState, wallMs: number): TransactionState {
  if (state.earlier !== undefined) return { ...state, earlier: undefined };
  const phase = state.phase === 'committing' ? 'committed' : 'aborted';
  return { ...state, phase, participants: [], updatedAtMs: wallMs };
}

/** Answers a participant that holds writes of `writer`. `state` is that of the same producer ID. */
export function answerInquiry(
  state: TransactionState | undefined,
  writer: ProducerIdentity,
  { kind, key }: Participant,
): InquiryResult {
  const written = [state, state?.earlier].find((each) => isSameProducer(each?.writer, writer));
  if (state === undefined || written === undefined) return {};
  if (written.participants.some((other) => other.kind === kind && other.key === key))
    return { unfinishedNumber: written.number };
  return { isCommit: finishedOutcome(state) };
}

/** Whether the writes of `state.writer` are committed, if that is known and they need no marker. */
export function finishedOutcome(state: TransactionState): boolean | undefined {
  // While the epoch is still in use (TV1), the writes could be from any of its transactions.
  return isUnfinished(state) || isSameProducer(state.producer, state.writer)
    ? undefined
    : outcomeOf(state);
}

/** How long an ID must be idle before it can be forgotten. */
export function idRetentionOf(transactionalId: string, retentionMs: number): number {
  const isAnonymous = transactionalId.startsWith(anonymousTransactionPrefix);
  return isAnonymous ? Math.min(retentionMs, anonymousRetentionMs) : retentionMs;
}

/** Whether an idle ID can be forgotten. */
export function hasIdExpired(
  transactionalId: string,
  state: TransactionState,
  wallMs: number,
  retentionMs: number,
): boolean {
  const idleMs = wallMs - state.updatedAtMs;
  return !isUnfinished(state) && idleMs > idRetentionOf(transactionalId, retentionMs);
}

/** True for a commit, false for an abort, and undefined if neither was decided. */
function outcomeOf({ phase }: TransactionState): boolean | undefined {
  return phase === 'empty' || phase === 'open'
    ? undefined
    : phase === 'committing' || phase === 'committed';
}

function isCurrent(
  { producer }: TransactionState,
  sender: ProducerIdentity,
  { maxEpoch }: TransitionContext,
): boolean {
  return isSameProducer(producer, sender) && sender.producerEpoch < maxEpoch;
}

/** Answers a producer that missed the last bump. A forced abort may have used up the epochs. */
function resume(state: TransactionState, context: TransitionContext): Transition {
  if (state.producer.producerEpoch < context.maxEpoch) return accept(state);
  const producer = nextIdentity(state.producer, context);
  return producer === undefined ? { kind: 'needs-producer-id' } : accept({ ...state, producer });
}

/** Returns undefined if a fresh producer ID is needed but was not supplied. */
function nextIdentity(
  current: ProducerIdentity | undefined,
  { maxEpoch, freshProducerId }: TransitionContext,
): ProducerIdentity | undefined {
  if (current !== undefined && current.producerEpoch + 1 < maxEpoch) return bump(current);
  return freshProducerId === undefined
    ? undefined
    : { producerId: freshProducerId, producerEpoch: producerEpoch(0) };
}

function bump(producer: ProducerIdentity): ProducerIdentity {
  return { ...producer, producerEpoch: producerEpoch(producer.producerEpoch + 1) };
}

function rejectStale(state: TransactionState, sender: ProducerIdentity): Transition {
  if (isSameProducer(state.previous, sender) && outcomeOf(state) === false)
    return reject(
      'TRANSACTION_ABORTED',
      `the transaction was aborted; it may have exceeded its timeout of ${state.timeoutMs} ms`,
    );
  const { producer } = state;
  return reject(
    'PRODUCER_FENCED',
    `it belongs to producer ${producer.producerId} at epoch ${producer.producerEpoch}, not to producer ${sender.producerId} at epoch ${sender.producerEpoch}; another instance may have taken it over`,
  );
}

function rejectEnd({ phase }: TransactionState, isCommit: boolean): Transition {
  return reject(
    'INVALID_TRANSACTION_STATE',
    `cannot ${isCommit ? 'commit' : 'abort'}: no transaction is open (the state is "${phase}")`,
  );
}

function accept(state: TransactionState): Transition {
  return { kind: 'accepted', state };
}

function reject(code: ErrorCode, reason: string): Transition {
  return { kind: 'rejected', code, reason };
}
