/** The planned moves that are under way, and what came of earlier ones: read from the committed records. And whose disk is full. */
import type { ImageDelta } from '../../../proto/metadata/delta.ts';
import { stayingReplicas } from '../../../proto/metadata/eligibility.ts';
import type { PartitionState } from '../../../proto/metadata/records.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../../proto/model/ids.ts';
import { type GaveWay, noteGivingWay, whoGivesWay } from './gave-way.ts';

/** Lives in memory; rebuilt from the image. */
export interface MovesState {
  readonly limit: number;
  /** A leader that has not handed over by then goes on, and may be asked again. */
  readonly timeoutMs: number;
  readonly inFlight: Map<string, Move>;
  /**
   * Who did not take over when asked last, or gave way. Perhaps the others cannot reach it, and with it as their leader
   * they would fall out of sync: others are asked and elected first. Every controller sees it in the records.
   */
  readonly missed: Set<NodeId>;
  /** By their last heartbeats. They stay in sync where nothing is written, and as leaders would refuse what comes. */
  readonly full: Set<NodeId>;
  /** The last move that was not done from one broker to another: only between these two may it be impossible. */
  readonly undone: Map<string, Undone>;
  readonly gaveWay: GaveWay;
}

export interface Move {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly leader: NodeId | undefined;
  readonly successor: NodeId;
  /** The leader epoch in which it was asked for; its round has the next one. */
  readonly askedIn: number;
  readonly sinceMs: number;
  /** Its round is still open when its time is up: it takes no room any more, and its outcome is still noted. */
  isOverdue: boolean;
}

export interface Undone extends Move {
  /** When the first of those failed that were not done in a row. */
  readonly firstMs: number;
  /** Each try stops a partition, so a drain pauses for as long as they have failed. */
  readonly againMs: number;
}

const pauseMsMax = 30_000;

export function createMoves(options: {
  readonly limit: number;
  readonly timeoutMs: number;
}): MovesState {
  return {
    ...options,
    inFlight: new Map(),
    missed: new Set(),
    full: new Set(),
    undone: new Map(),
    gaveWay: new Map(),
  };
}

export function noteDisk({ full }: MovesState, node: NodeId, isFull: boolean): void {
  if (isFull) full.add(node);
  else full.delete(node);
}

/** Follows the committed image: a move begins and ends by records alone. */
export function followMoves(moves: MovesState, delta: ImageDelta, nowMs: number): void {
  for (const topicId of delta.deletedTopics) {
    for (const [key, move] of moves.inFlight)
      if (move.topicId === topicId) moves.inFlight.delete(key);
  }
  for (const { topic, partitions } of delta.topics) {
    for (const { before, after } of partitions) {
      if (after.successor === undefined && moves.inFlight.size === 0) continue;
      const cutOff = whoGivesWay(before, after);
      if (cutOff !== undefined) {
        noteGivingWay(moves.gaveWay, cutOff, nowMs);
        moves.missed.add(cutOff);
      }
      const key = `${topic.topicId}/${after.partition}`;
      const move = moves.inFlight.get(key);
      if (move !== undefined) noteOutcome(moves, move, after, nowMs);
      const { partition, leader, successor } = after;
      if (successor === undefined) moves.inFlight.delete(key);
      else if (move === undefined || !isUnderWay(move, after)) {
        const { topicId } = topic;
        moves.inFlight.set(key, {
          topicId,
          partition,
          leader,
          successor,
          askedIn: askedInOf(after),
          sinceMs: nowMs,
          isOverdue: false,
        });
      }
    }
  }
  // Whoever comes back may have been started with another address.
  for (const { nodeId, state } of delta.brokers) {
    if (state !== 'fenced') continue;
    moves.missed.delete(nodeId);
    moves.full.delete(nodeId);
    moves.gaveWay.delete(nodeId);
    for (const [pair, { leader, successor }] of moves.undone)
      if (leader === nodeId || successor === nodeId) moves.undone.delete(pair);
  }
}

/** False also where it is another move to the same successor: an election may ask again in the change that ends one. */
export function isUnderWay({ successor, askedIn }: Move, state: PartitionState): boolean {
  return state.successor === successor && askedInOf(state) === askedIn;
}

function askedInOf({ leader, leaderEpoch }: PartitionState): number {
  return leaderEpoch - (leader === undefined ? 1 : 0);
}

function noteOutcome(moves: MovesState, move: Move, after: PartitionState, nowMs: number): void {
  const { missed, undone, timeoutMs } = moves;
  const { successor } = move;
  if (successor === after.successor) return;
  if (after.leader === successor) {
    missed.delete(successor);
    undone.delete(pairOf(move));
  } else if (isMissed(move, after, nowMs - move.sinceMs >= timeoutMs / 2)) {
    missed.add(successor);
    undone.set(pairOf(move), undoneAfter(undone.get(pairOf(move)), move, nowMs));
  }
}

/**
 * Who is not asked any more, for another one or because its replica is dropped, has missed nothing. Nor has one whose
 * move an operator or a drain took back in the first half of its time: the record is the same as when that is over,
 * and not every controller measures all of it. One that is to be dropped and is still in sync is like any other.
 */
function isMissed(move: Move, after: PartitionState, hadTime: boolean): boolean {
  if (after.leader !== move.leader || after.successor !== undefined) return false;
  // A snapshot that passes over a later round does not tell who won the first.
  if (after.leaderEpoch > move.askedIn + 1) return false;
  if (!after.isr.includes(move.successor)) return stayingReplicas(after).includes(move.successor);
  return hadTime || after.leaderEpoch !== move.askedIn;
}

function undoneAfter(last: Undone | undefined, move: Move, nowMs: number): Undone {
  // What failed long ago says nothing of how long this will.
  if (last === undefined || move.sinceMs > last.againMs + pauseMsMax)
    return { ...move, firstMs: nowMs, againMs: nowMs };
  // A balance asks without regard to the pause: if that began a new one each time, a drain would never have its turn.
  if (move.sinceMs < last.againMs) return { ...last, ...move };
  const { firstMs } = last;
  return { ...move, firstMs, againMs: nowMs + Math.min(nowMs - firstMs, pauseMsMax) };
}

export function pairOf({ leader, successor }: Pick<Move, 'leader' | 'successor'>): string {
  return `${leader}/${successor}`;
}

/** When the next pause is over; infinite where none runs. */
export function pauseEndsMs({ undone }: MovesState, nowMs: number): number {
  const ends = [...undone.values()].map(({ againMs }) => againMs);
  return Math.min(...ends.filter((endMs) => nowMs < endMs));
}
