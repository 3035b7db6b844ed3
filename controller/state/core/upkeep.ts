/**
 * What the active controller does by itself as time passes and facts are committed.
 *
 * The driver calls `decideUpkeep` on each tick and after each commit, commits what it returns,
 * and calls again until nothing is left to do. Standbys only follow and listen, so
 * that one of them is ready when it becomes active.
 */
import type { ImageDelta } from '../../../proto/metadata/delta.ts';
import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { type Decided, decided } from './decision.ts';
import type { RoundRules } from './election-round.ts';
import { decideElections } from './elections.ts';
import { createFences, type FencesState, fence } from './fencing.ts';
import { decideRemovals } from './intents.ts';
import { decideInternalReplicas } from './internal-replicas.ts';
import { decideBalance, decideDrains, decideMoveTimeouts } from './moves.ts';
import { createMoves, followMoves, type MovesState, pauseEndsMs } from './moves-state.ts';
import {
  createRounds,
  dueRounds,
  followRounds,
  isTimeToJudge,
  type RoundsState,
} from './rounds.ts';
import { createSessions, expiredSessions, type SessionsState } from './sessions.ts';

export interface UpkeepOptions {
  readonly sessionMs: number;
  /** Grace of a broker whose connection broke. */
  readonly hintMs: number;
  /** How long a decidable round waits for better answers. */
  readonly graceMs: number;
  /** Every rule holds, unless a test breaks one. */
  readonly roundRules?: RoundRules;
  /** Partitions that one change takes a broker out of when it is fenced. */
  readonly releasedAtOnce: number;
  readonly movesMax: number;
  readonly moveTimeoutMs: number;
  readonly reassignmentsMax: number;
  /** How often leaderships go back to the preferred leader, and internal topics get replicas that they lack. */
  readonly balanceMs: number;
}

/** What a controller keeps beside the committed facts; lost with the process, and found again. */
export interface UpkeepState {
  readonly options: UpkeepOptions;
  readonly sessions: SessionsState;
  readonly fences: FencesState;
  readonly rounds: RoundsState;
  readonly moves: MovesState;
  balancedMs: number;
  /** Brokers that go had nothing left to be moved here, or nobody who could take it. */
  waitsOn: MetadataImage | undefined;
  /** The end of a pause, at which there may be something though the image is the same. */
  waitsUntilMs: number;
}

export const defaultUpkeep: UpkeepOptions = {
  sessionMs: 2000,
  hintMs: 200,
  graceMs: 20,
  releasedAtOnce: 1_000,
  movesMax: 100,
  moveTimeoutMs: 2000,
  reassignmentsMax: 10,
  balanceMs: 30_000,
};

export function createUpkeep(options: UpkeepOptions): UpkeepState {
  const { sessionMs, hintMs, graceMs, roundRules, movesMax, moveTimeoutMs } = options;
  const moves = createMoves({ limit: movesMax, timeoutMs: moveTimeoutMs });
  return {
    options,
    sessions: createSessions({ sessionMs, hintMs }),
    fences: createFences(options.releasedAtOnce),
    rounds: createRounds(graceMs, roundRules, moves),
    moves,
    balancedMs: 0,
    waitsOn: undefined,
    waitsUntilMs: Infinity,
  };
}

/** Follows what is committed. A decision may be made on an image that is ahead: on top of others of the same change. */
export function followImage(upkeep: UpkeepState, delta: ImageDelta, nowMs: number): void {
  followRounds(upkeep.rounds, delta, nowMs);
  followMoves(upkeep.moves, delta, nowMs);
}

/**
 * False if `decideUpkeep` would find nothing: what an idle cluster is asked many times a second. It looks
 * at brokers, open rounds and moves under way, and at no partition.
 */
export function isUpkeepDue(upkeep: UpkeepState, image: MetadataImage, nowMs: number): boolean {
  const { rounds, moves, sessions, options } = upkeep;
  if (rounds.open.size > 0 || moves.inFlight.size > 0 || isTimeToJudge(rounds, nowMs)) return true;
  if (nowMs >= upkeep.balancedMs + options.balanceMs) return true;
  const isGoing = image.brokers
    .values()
    .some(({ state, intent }) => state === 'stopping' || intent !== 'serve');
  if (isGoing && (image !== upkeep.waitsOn || nowMs >= upkeep.waitsUntilMs)) return true;
  return expiredSessions(sessions, image).length > 0;
}

/** The next change that is due; without records or events there is none. */
export function decideUpkeep(
  upkeep: UpkeepState,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  const due = [
    () => decideExpiries(upkeep, image),
    () => decideElections(upkeep.rounds, image, dueRounds(upkeep.rounds, nowMs), nowMs),
    () => decideMoveTimeouts(upkeep.moves, image, nowMs),
    () => decideDrains(upkeep.moves, image, nowMs),
    () => decideRemovals(image, upkeep.options.reassignmentsMax, upkeep.moves),
    () => {
      upkeep.waitsOn = image;
      upkeep.waitsUntilMs = pauseEndsMs(upkeep.moves, nowMs);
      return maybeBalance(upkeep, image, nowMs);
    },
  ];
  for (const decide of due) {
    const decision = decide();
    if (decision.records.length > 0 || decision.events.length > 0) return decision;
  }
  return decided(undefined);
}

/** One broker at a time: the next one is judged on the image that the first one leaves. */
function decideExpiries(upkeep: UpkeepState, image: MetadataImage): Decided<undefined> {
  const [first] = expiredSessions(upkeep.sessions, image);
  if (first === undefined) return decided(undefined);
  const { broker, reason, silentMs } = first;
  const { fences } = upkeep;
  const { records, events } = fence(image, broker, {
    reason,
    evidence: { silentMs },
    fences,
  });
  return decided(undefined, records, events);
}

/** Until a balance goes on that had more moves than are made at once. */
const goOnMs = 1000;

function maybeBalance(
  upkeep: UpkeepState,
  image: MetadataImage,
  nowMs: number,
): Decided<undefined> {
  if (nowMs < upkeep.balancedMs + upkeep.options.balanceMs) return decided(undefined);
  const growth = decideInternalReplicas(image, upkeep.moves);
  // The rest is judged on the image that this leaves.
  if (growth.records.length > 0) return growth;
  const balance = decideBalance(upkeep.moves, image, nowMs);
  upkeep.balancedMs = balance.response ? nowMs : nowMs - upkeep.options.balanceMs + goOnMs;
  return { ...balance, response: undefined };
}
