/**
 * Planned moves of leadership (rule 6.5): the leader is asked by a committed record to hand over, stops
 * appending, and says when the successor has stored everything; only then is the round opened. Nothing
 * acknowledged or waiting is cut.
 *
 * Moves are made off brokers that stop, drain or are removed, and back to the preferred leader; at most
 * so many at a time, since each stops one partition for a moment.
 */
import { mayBePlannedLeader } from '../../../proto/metadata/eligibility.ts';
import {
  type HostedPartition,
  type MetadataImage,
  partitionsOn,
} from '../../../proto/metadata/image.ts';
import type { MetadataRecord, PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Decided, decided, type EventDraft } from './decision.ts';
import { isKeptFromLead } from './gave-way.ts';
import { isUnderWay, type Move, type MovesState, pairOf, type Undone } from './moves-state.ts';
import { changed, stepped, subjectOf } from './partition-step.ts';
import { reassignmentSteps } from './reassignment.ts';
import { type Shunned, successorAtStop, successorFor } from './successor.ts';

/**
 * Takes back what was not handed over in time, so that leader and controller agree again. A reassignment goes on
 * only with the next balance: each try stops the partition, and it might ask the same successor at once, for ever.
 */
export function decideMoveTimeouts(
  moves: MovesState,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  for (const move of moves.inFlight.values()) {
    const { topicId, partition: number, sinceMs } = move;
    if (nowMs < sinceMs + moves.timeoutMs) continue;
    const topic = image.topics.get(topicId);
    const partition = topic?.partitions.get(number);
    // An earlier decision of this change may have ended it and asked for the next, which has its own time.
    if (topic === undefined || partition === undefined || !isUnderWay(move, partition)) continue;
    if (partition.leader === undefined) {
      // Its round may wait for dead brokers for ever, and drains and stops need the room.
      move.isOverdue = true;
      continue;
    }
    const evidence = { successor: move.successor, afterMs: nowMs - sinceMs };
    const { state, event } = cancelHandOver({ topic, partition }, 'not done in time', evidence);
    records.push(changed(topicId, state));
    events.push(event);
  }
  return decided(undefined, records, events);
}

/**
 * Moves leaderships off the brokers that are to lead nothing. Between two brokers whose last move was not done they
 * come last, in turns, and get half of the room: asked again at once they would soon have all of it, for ever.
 */
export function decideDrains(
  moves: MovesState,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  const plan = new MovePlan(moves);
  const doubtful: Doubtful = new Map();
  for (const broker of image.brokers.values()) {
    const isGoing = broker.state === 'stopping' || broker.intent !== 'serve';
    if (!isGoing || (image.hosting.get(broker.nodeId)?.leaders ?? 0) === 0) continue;
    const reason = whyDrained(image, broker.nodeId);
    for (const hosted of partitionsOn(image, broker.nodeId)) {
      if (hosted.partition.leader !== broker.nodeId) continue;
      const planned = successorFor(image, hosted.partition, moves, plan.added);
      const successor =
        broker.state === 'stopping'
          ? successorAtStop(image, hosted.partition, planned, moves.missed)
          : planned;
      if (successor === undefined || isPutOff(moves, doubtful, hosted, successor)) continue;
      if (!plan.add(hosted, successor, reason)) return plan.decided();
    }
  }
  const share = Math.ceil(moves.limit / 2 / doubtful.size);
  for (const [undone, waiting] of doubtful) {
    if (nowMs < undone.againMs && !isStopping(image, undone.leader)) continue;
    for (const hosted of inTurn(undone, waiting).slice(0, share))
      plan.add(hosted, undone.successor, whyDrained(image, undone.leader));
  }
  return plan.decided();
}

function isStopping({ brokers }: MetadataImage, leader: NodeId | undefined): boolean {
  return leader !== undefined && brokers.get(leader)?.state === 'stopping';
}

function whyDrained(image: MetadataImage, leader: NodeId | undefined): string {
  return isStopping(image, leader) ? 'its leader stops' : 'its leader is drained';
}

/** Moves that are wanted, by the last one between the same two brokers that was not done. */
type Doubtful = Map<Undone, HostedPartition[]>;

/** True if the move is doubtful, and was added to those. */
function isPutOff(
  moves: MovesState,
  doubtful: Doubtful,
  hosted: HostedPartition,
  successor: NodeId,
): boolean {
  const undone = moves.undone.get(pairOf({ leader: hosted.partition.leader, successor }));
  if (undone === undefined) return false;
  const others = doubtful.get(undone);
  if (others === undefined) doubtful.set(undone, [hosted]);
  else others.push(hosted);
  return true;
}

/** Others than last time come first: that one may be alone with what hinders it. */
function inTurn(undone: Move, waiting: readonly HostedPartition[]): HostedPartition[] {
  const last = waiting.findIndex(
    ({ topic, partition }) =>
      topic.topicId === undone.topicId && partition.partition === undone.partition,
  );
  return [...waiting.slice(last + 1), ...waiting.slice(0, last + 1)];
}

/**
 * Moves leaderships back to the first replica where that is in sync, serves and has room. Reassignments go on that
 * nobody went on with: the leader that was asked for may have died before it led, or an operator may have
 * elected the replica that was on its way in. Answers whether that was all: there may be no room for more.
 */
export function decideBalance(
  moves: MovesState,
  image: MetadataImage,
  nowMs: number,
): Decided<boolean> {
  const plan = new MovePlan(moves);
  const doubtful: Doubtful = new Map();
  for (const topic of image.topics.values()) {
    for (const partition of topic.partitions.values()) {
      const isMoving = partition.adding.length + partition.removing.length > 0;
      if (isMoving && plan.goOn(image, { topic, partition })) continue;
      const [preferred] = partition.replicas;
      if (preferred === undefined || preferred === partition.leader) continue;
      if (!partition.isr.includes(preferred)) continue;
      if (!mayBePlannedLeader(image, partition, preferred)) continue;
      if (moves.full.has(preferred) || isKeptFromLead(moves.gaveWay, preferred, nowMs)) continue;
      if (isPutOff(moves, doubtful, { topic, partition }, preferred)) continue;
      if (!plan.add({ topic, partition }, preferred, backToPreferred))
        return { ...plan.decided(), response: false };
    }
  }
  for (const [undone, waiting] of doubtful) {
    // One shows whether the move can be made by now.
    const [next] = inTurn(undone, waiting);
    if (next !== undefined) plan.add(next, undone.successor, backToPreferred);
  }
  return { ...plan.decided(), response: true };
}

const backToPreferred = 'back to the preferred leader';

/** The record that asks a leader to hand over. */
export function askHandOver(
  hosted: HostedPartition,
  successor: NodeId,
  reason: string,
): { readonly record: MetadataRecord; readonly event: EventDraft } {
  const { topic, partition } = hosted;
  const evidence = { leader: partition.leader ?? 'none', successor };
  return {
    record: changed(topic.topicId, stepped(topic, partition, { successor })),
    event: { kind: 'hand-over-asked', subject: subjectOf(hosted), reason, evidence },
  };
}

/** Nothing unless the leader is asked to hand over to this successor. A reassignment asks another. */
export function takeBackHandOver(
  image: MetadataImage,
  hosted: HostedPartition,
  { successor, reason }: { readonly successor: NodeId; readonly reason: string },
  shunned: Shunned,
): ReturnType<typeof reassignmentSteps> {
  const { topic, partition } = hosted;
  if (partition.leader === undefined || partition.successor !== successor)
    return { records: [], events: [] };
  const { state, event } = cancelHandOver(hosted, reason, { successor });
  const steps = reassignmentSteps(image, { topic, partition: state }, { shunned });
  return {
    records: [changed(topic.topicId, state), ...steps.records],
    events: [event, ...steps.events],
  };
}

function cancelHandOver(
  hosted: HostedPartition,
  reason: string,
  evidence: EventDraft['evidence'],
): { readonly state: PartitionState; readonly event: EventDraft } {
  return {
    state: stepped(hosted.topic, hosted.partition, { successor: undefined }),
    event: { kind: 'hand-over-cancelled', subject: subjectOf(hosted), reason, evidence },
  };
}

class MovePlan {
  /** Leaderships that this plan gives to each broker. */
  readonly added = new Map<NodeId, number>();
  readonly #records: MetadataRecord[] = [];
  readonly #events: EventDraft[] = [];
  readonly #shunned: Shunned;
  #room: number;

  constructor(moves: MovesState) {
    this.#shunned = moves;
    this.#room = moves.limit;
    for (const { isOverdue } of moves.inFlight.values()) if (!isOverdue) this.#room--;
  }

  /** False: no more moves at present. */
  add(hosted: HostedPartition, successor: NodeId | undefined, reason: string): boolean {
    if (this.#room <= 0) return false;
    const { leader, successor: asked } = hosted.partition;
    if (leader === undefined || asked !== undefined || successor === undefined) return true;
    const { record, event } = askHandOver(hosted, successor, reason);
    this.#records.push(record);
    this.#events.push(event);
    this.added.set(successor, (this.added.get(successor) ?? 0) + 1);
    this.#room--;
    return true;
  }

  /** False: the reassignment has no step to take. */
  goOn(image: MetadataImage, hosted: HostedPartition): boolean {
    const { records, events } = reassignmentSteps(image, hosted, { shunned: this.#shunned });
    this.#records.push(...records);
    this.#events.push(...events);
    return records.length > 0;
  }

  decided(): Decided<undefined> {
    return decided(undefined, this.#records, this.#events);
  }
}
