/**
 * The promises of the replication core that are too costly to assert in production, because they visit
 * every follower and waiting request. `core/invariants.ts` asserts the rest.
 */

import { lastEpoch } from '../../../broker/replication/core/divergence.ts';
import type { Leader, ReplicaState } from '../../../broker/replication/core/state.ts';
import { Violation } from '../world.ts';

/** Throws if the state breaks a promise. */
export function checkCoreState(state: ReplicaState): void {
  const [broken] = brokenPromises(state);
  if (broken !== undefined) throw new Violation('core-state', `node ${state.self}: ${broken}`);
}

function* brokenPromises(state: ReplicaState): Iterable<string> {
  const { role, metadata, log } = state;
  if ('epoch' in role && role.epoch !== metadata?.leaderEpoch)
    yield `the role's epoch ${role.epoch} is not that of the metadata`;
  const isOrdered = log.epochs.every(({ epoch, startOffset }, index) => {
    const next = log.epochs[index + 1];
    return next === undefined || (epoch < next.epoch && startOffset <= next.startOffset);
  });
  if (!isOrdered) yield 'the epoch history is out of order';
  if (role.kind !== 'leader') return;
  if (role.epoch > state.forfeitedEpoch) yield 'the leader could lead its epoch a second time';
  if (
    log.logEndOffset > Math.max(role.epochStart, log.logStartOffset) &&
    lastEpoch(log) !== role.epoch
  )
    yield "the leader's records are not in its epoch";
  yield* brokenProgress(state, role);
  yield* brokenIsr(state, role);
  yield* brokenWaiters(state, role);
}

function* brokenProgress({ log }: ReplicaState, leader: Leader): Iterable<string> {
  for (const [node, { storedEnd, logEndOffset }] of leader.followers) {
    if (logEndOffset > log.logEndOffset) yield `follower ${node} is beyond the leader's log`;
    if (storedEnd !== undefined && (storedEnd < leader.epochStart || storedEnd > logEndOffset))
      yield `the stored end of follower ${node} counts although it is not in this epoch`;
  }
}

function* brokenIsr({ self }: ReplicaState, { committed, pending }: Leader): Iterable<string> {
  if (!committed.isr.includes(self)) yield 'the leader is not in its ISR';
  if (pending === undefined) return;
  const proposed = pending.proposal.isr.map(({ nodeId }) => nodeId);
  if (![...committed.isr, ...proposed].every((node) => pending.maximalIsr.includes(node)))
    yield 'the maximal ISR lacks a committed or proposed member';
  if (pending.proposal.partitionEpoch !== committed.partitionEpoch)
    yield 'the pending proposal is not based on the committed ISR';
}

function* brokenWaiters(state: ReplicaState, { waiting }: Leader): Iterable<string> {
  const { logEndOffset, storedEnd } = state.log;
  const queues = Object.values(waiting);
  const tokens = queues.flat().map(({ token }) => token);
  if (new Set(tokens).size < tokens.length) yield 'a request is waiting twice';
  for (const queue of queues)
    if (
      queue.some(
        ({ endOffset }, index) => endOffset > (queue[index + 1]?.endOffset ?? logEndOffset),
      )
    )
      yield 'the waiting requests are out of order, or beyond the log';
  if (waiting.leader.some(({ endOffset }) => endOffset <= storedEnd))
    yield 'a stored acks=leader write is still waiting';
  if (waiting.all.some(({ endOffset }) => endOffset <= state.highWatermark))
    yield 'a committed acks=all write is still waiting';
}
