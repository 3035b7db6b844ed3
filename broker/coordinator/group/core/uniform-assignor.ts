/**
 * Uniform and sticky: members keep what they have as far as the numbers allow, so a change of one
 * member moves little. Where all subscribe alike the numbers differ by one at most.
 *
 * Three steps: keep what is still wanted; give what is free to the least loaded of its subscribers;
 * move from the most to the least loaded while that brings them closer. Each move lowers the sum of
 * squares of the loads, so it ends.
 */
import { invariant } from '../../../../proto/model/invariant.ts';
import type { AssignableTopic, Candidate, Targets } from './assignor.ts';
import { type PartitionKey, partitionKey, placeOf } from './group-state.ts';

/** Topics that are compared for one move: a group may have thousands. */
const comparedMax = 8;

/** A member with what it has been given so far. */
interface Bearer {
  readonly candidate: Candidate;
  readonly topicIds: ReadonlySet<string>;
  /** By topic; none without partitions. */
  given: Map<string, Set<PartitionKey>>;
  load: number;
}

/** Candidates come in order of their names. */
export function assignUniform(candidates: readonly Candidate[]): Targets {
  const bearers = candidates.map(
    (candidate): Bearer => ({
      candidate,
      topicIds: new Set(candidate.topics.map((topic) => topic.topicId)),
      given: new Map(),
      load: 0,
    }),
  );
  const free = keep(bearers);
  for (const key of free) {
    const { topicId } = placeOf(key);
    const bearer = leastLoaded(bearers, topicId);
    if (bearer !== undefined) give(bearer, topicId, key);
  }
  balance(bearers);
  return new Map(
    bearers.map(({ candidate, given }) => [
      candidate.member,
      new Set([...given.values()].flatMap((keys) => [...keys])),
    ]),
  );
}

function give(to: Bearer, topicId: string, key: PartitionKey): void {
  const keys = to.given.get(topicId);
  if (keys === undefined) to.given.set(topicId, new Set([key]));
  else keys.add(key);
  to.load++;
}

function take(from: Bearer, topicId: string, key: PartitionKey): void {
  const keys = from.given.get(topicId);
  keys?.delete(key);
  if (keys?.size === 0) from.given.delete(topicId);
  from.load--;
}

/** Gives everybody what it had and still wants; returns the rest in order. */
function keep(bearers: readonly Bearer[]): PartitionKey[] {
  // Each topic once: a change of one member must not cost the partitions times the members.
  const topics = new Map<string, AssignableTopic>();
  for (const { candidate } of bearers)
    for (const topic of candidate.topics) topics.set(topic.topicId, topic);
  const wanted = new Set<PartitionKey>();
  for (const { topicId, partitions } of topics.values())
    for (let at = 0; at < partitions; at++) wanted.add(partitionKey(topicId, at));
  for (const bearer of bearers) {
    for (const key of bearer.candidate.target) {
      const { topicId } = placeOf(key);
      if (bearer.topicIds.has(topicId) && wanted.delete(key)) give(bearer, topicId, key);
    }
  }
  return [...wanted];
}

function leastLoaded(bearers: readonly Bearer[], topicId: string): Bearer | undefined {
  let least: Bearer | undefined;
  for (const bearer of bearers) {
    if (least !== undefined && bearer.load >= least.load) continue;
    if (bearer.topicIds.has(topicId)) least = bearer;
  }
  return least;
}

function balance(bearers: readonly Bearer[]): void {
  // Large topics first: small ones, which nobody can share, would use up the moves.
  for (const one of bearers)
    one.given = new Map([...one.given].sort(([, a], [, b]) => b.size - a.size));
  for (let hasMoved = true; hasMoved; ) {
    hasMoved = false;
    // Who finds nothing waits until nobody does: else each move would cost the square of the members.
    for (let takers = bearers; takers.length > 0; ) {
      takers = takers.toSorted((a, b) => a.load - b.load).filter((one) => takeOne(one, bearers));
      hasMoved ||= takers.length > 0;
    }
  }
}

/** Moves one partition to `taker` from the most loaded member that has one for it. */
function takeOne(taker: Bearer, bearers: readonly Bearer[]): boolean {
  const givers = bearers
    .filter((giver) => giver.load >= taker.load + 2)
    .sort((a, b) => b.load - a.load);
  for (const giver of givers) {
    const topicId = mostUneven(giver, taker);
    if (topicId === undefined) continue;
    const [key] = giver.given.get(topicId) ?? [];
    invariant(key !== undefined, 'no topic is given without partitions');
    take(giver, topicId, key);
    give(taker, topicId, key);
    return true;
  }
  return false;
}

/** The topic of which the giver has most more than the taker: were they moved whole, the busy one would not be shared. */
function mostUneven(giver: Bearer, taker: Bearer): string | undefined {
  const compared: [string, Set<PartitionKey>][] = [];
  for (const entry of giver.given) {
    if (taker.topicIds.has(entry[0])) compared.push(entry);
    if (compared.length === comparedMax) break;
  }
  let best: { readonly topicId: string; readonly lead: number } | undefined;
  for (const [topicId, keys] of compared) {
    const lead = keys.size - (taker.given.get(topicId)?.size ?? 0);
    if (best === undefined || lead > best.lead) best = { topicId, lead };
    if (lead > 0) continue;
    // It is shared, and goes to the end: the next move compares others.
    giver.given.delete(topicId);
    giver.given.set(topicId, keys);
  }
  return best?.topicId;
}
