import { describe, expect, it } from 'vitest';
import {
  type Participant,
  type ProducerIdentity,
  type TransactionState,
} from '../../../../../broker/coordinator/transaction/core/transaction-state.ts';
import {
  answerInquiry,
  decideEnd,
  decideEnlist,
  decideForcedAbort,
  decideInit,
  finishTransaction,
  hasIdExpired,
  type Transition,
} from '../../../../../broker/coordinator/transaction/core/transitions.ts';
import { TransactionTable } from '../../../../../broker/coordinator/transaction/transaction-table.ts';
import { anonymousTransactionPrefix } from '../../../../../proto/model/coordination/transactional-id.ts';
import { producerId } from '../../../../../proto/model/ids.ts';
import { limits } from '../../../../../proto/model/limits/limits.ts';
import { producerEpoch } from '../../../../../proto/model/offset.ts';

const context = { wallMs: 0, maxEpoch: 3, freshProducerId: producerId(2) };
const participant = { kind: 'group', key: 'g' } as const;
const identity = (id: number, epoch: number) => ({
  producerId: producerId(id),
  producerEpoch: producerEpoch(epoch),
});
const [first, last, fresh] = [identity(1, 0), identity(1, 2), identity(2, 0)];

const init = (state?: TransactionState, current?: ProducerIdentity, instanceId = '') =>
  decideInit(state, { timeoutMs: 1_000, current, instanceId, owner: 'shop' }, context);
const enlist = (
  state: TransactionState,
  sender: ProducerIdentity,
  participants: readonly Participant[] = [participant],
) => decideEnlist(state, { ...sender, participants, addsParticipant: true, revision: 1 }, context);
const end = (
  state: TransactionState | undefined,
  sender: ProducerIdentity,
  isCommit: boolean,
  bumpsEpoch = true,
) => decideEnd(state, { ...sender, isCommit, bumpsEpoch }, context);
const openedBy = (producer: ProducerIdentity) =>
  accepted(enlist({ ...accepted(init()), producer }, producer));
const finished = (transition: Transition) => finishTransaction(accepted(transition), 0);

function accepted(transition: Transition): TransactionState {
  if (transition.kind !== 'accepted')
    throw new Error(`not accepted: ${JSON.stringify(transition)}`);
  return transition.state;
}

describe('decideInit', () => {
  it('aborts an open transaction with a single epoch bump, even the last (KAFKA-19367)', () => {
    expect(accepted(init(openedBy(first)))).toMatchObject({
      phase: 'aborting',
      writer: first,
      producer: identity(1, 1),
    });
    expect(accepted(init(openedBy(last)))).toMatchObject({
      phase: 'aborting',
      writer: last,
      producer: fresh,
    });
  });

  it('does not let a fenced producer recover', () => {
    const state = finished(init(openedBy(first)));
    for (const attempt of [init(state, first), enlist(state, first), end(state, first, false)])
      expect(attempt).toMatchObject({ code: 'PRODUCER_FENCED' });
  });

  it('changes nothing for a retry', () => {
    const recovered = accepted(init(openedBy(first), first));
    expect(accepted(init(recovered, first))).toBe(recovered);
    const running = accepted(enlist(accepted(init(undefined, undefined, 'me')), fresh));
    expect(accepted(init(running, undefined, 'me'))).toBe(running);
  });
});

describe('decideEnlist', () => {
  it("need not wait for the previous transaction's markers, unlike a new producer", () => {
    const ending = accepted(end(openedBy(first), first, true));
    expect([enlist(ending, ending.producer).kind, init(ending).kind]).toEqual([
      'accepted',
      'needs-markers',
    ]);
  });

  it('limits the number of participants', () => {
    const many = Array.from({ length: limits.maxTransactionParticipants }, (_, index) => ({
      ...participant,
      key: String(index),
    }));
    expect(enlist(openedBy(first), first, many)).toMatchObject({ code: 'INVALID_REQUEST' });
  });
});

describe('a transaction that opens before the previous one has finished', () => {
  const overlap = (state: TransactionState, participants: readonly Participant[] = [participant]) =>
    decideEnlist(
      state,
      { ...state.producer, participants, addsParticipant: true, revision: 1 },
      context,
    );
  const ending = accepted(end(openedBy(last), last, true));
  const both = accepted(overlap(ending));

  it('leaves that one claimed, even under its old producer ID', () => {
    const table = new TransactionTable({ replace: () => undefined });
    const claims = (state: TransactionState) => {
      table.apply({ transactionalId: 'a', state });
      return [last, fresh].map((writer) => table.inquire(writer, participant).unfinishedNumber);
    };
    expect(claims(both)).toEqual([1, 2]);
    expect(claims(finishTransaction(both, 0))).toEqual([undefined, 2]);
  });

  it('can be decided, but finishes second and makes a third one wait', () => {
    const decided = accepted(end(both, fresh, false));
    expect(overlap(decided).kind).toBe('needs-markers');
    const next = finishTransaction(decided, 0);
    expect([next.phase, overlap(next).kind]).toEqual(['aborting', 'accepted']);
  });

  it('waits instead if the two would share an epoch, or not fit in one record', () => {
    const many = Array.from({ length: limits.maxTransactionParticipants }, (_, index) => ({
      ...participant,
      key: String(index),
    }));
    expect(overlap(accepted(end(openedBy(first), first, true, false))).kind).toBe('needs-markers');
    expect(overlap(ending, many).kind).toBe('needs-markers');
  });
});

describe('decideEnd', () => {
  it('moves to a new producer ID after the last epoch, and recognizes a retry (KAFKA-18660)', () => {
    const ending = accepted(end(openedBy(last), last, true));
    expect(ending).toMatchObject({ phase: 'committing', writer: last, producer: fresh });
    for (const state of [ending, finishTransaction(ending, 0)]) {
      expect(accepted(end(state, last, true))).toBe(state);
      expect(end(state, last, false)).toMatchObject({ code: 'INVALID_TRANSACTION_STATE' });
    }
  });

  it('does not apply a delayed request to the next transaction', () => {
    const done = finished(end(openedBy(first), first, true));
    expect(end(accepted(enlist(done, done.producer)), first, true)).toMatchObject({
      code: 'PRODUCER_FENCED',
    });
  });

  it('accepts only a TV2 abort when no transaction is open', () => {
    const idle = accepted(init());
    expect(accepted(end(idle, fresh, false)).producer).toEqual(identity(2, 1));
    for (const attempt of [end(idle, fresh, true), end(idle, fresh, false, false)])
      expect(attempt).toMatchObject({ code: 'INVALID_TRANSACTION_STATE' });
    expect(end(undefined, fresh, true)).toMatchObject({ code: 'UNKNOWN_TRANSACTIONAL_ID' });
  });
});

describe('decideForcedAbort', () => {
  it('never hands out the epoch that fenced the last one (KAFKA-20090)', () => {
    const state = finished(
      decideForcedAbort(openedBy(last), 1, { ...context, freshProducerId: undefined }),
    );
    expect(enlist(state, identity(1, 3))).toMatchObject({ code: 'PRODUCER_FENCED' });
    for (const recovery of [end(state, last, false), init(state, last), init(state)])
      expect(accepted(recovery).producer).toEqual(fresh);
  });

  it('spares a later transaction and a decided commit', () => {
    const open = openedBy(first);
    expect(decideForcedAbort(open, 0, context).kind).toBe('rejected');
    expect(decideForcedAbort(accepted(end(open, first, true)), 1, context).kind).toBe('rejected');
  });
});

describe('answerInquiry', () => {
  it('claims unfinished writes, and gives an outcome only if the epoch identifies it', () => {
    const open = openedBy(first);
    const states = [
      open,
      finished(end(open, first, true)),
      finished(end(open, first, true, false)),
      openedBy(last),
    ];
    expect(states.map((state) => answerInquiry(state, first, participant))).toEqual([
      { unfinishedNumber: 1 },
      { isCommit: true },
      {},
      {},
    ]);
  });
});

describe('hasIdExpired', () => {
  it('expires idle IDs, generated ones sooner, but never an unfinished transaction', () => {
    const [idle, dayMs] = [accepted(init()), 86_400_000];
    expect([
      hasIdExpired('a', idle, dayMs, dayMs),
      hasIdExpired('a', idle, dayMs + 1, dayMs),
    ]).toEqual([false, true]);
    expect(hasIdExpired(`${anonymousTransactionPrefix}a`, idle, dayMs, dayMs)).toBe(true);
    expect(hasIdExpired('a', openedBy(first), dayMs, 1)).toBe(false);
  });
});
