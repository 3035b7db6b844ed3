/**
 * Identifies the sequence of metadata changes that a node has applied, so that two nodes can tell
 * whether one is merely behind the other or the metadata has forked (rule halt-on-forks). Raft cannot: a voter
 * that is restored from an old copy makes the quorum reuse terms and indexes.
 *
 * Each change starts with a running digest of all changes so far. Digests
 * compare only at equal revisions, so a history also lists its spans: the runs of changes that one
 * active controller made in one term. Like leader epochs in a partition, they compare at any revision.
 */
import type {
  Fork,
  ForkSide,
  History,
  HistoryExtended,
  HistorySpan,
  VoterRevision,
} from '../generated/highwater/metadata/v1/records.ts';
import { type Revision, revision } from '../model/offset.ts';
import { spansQuorumRecovery } from './quorum-recovery.ts';

export type { Fork, ForkSide, History };

/** A node that has missed more controller elections than this cannot be compared. */
const maxSpans = 256;

/** Stands for the history of a node that has applied no change with a digest. */
export const emptyHistory: History = { revision: revision(0), digest: 0, spans: [], stored: [] };

/** Returns the history after the change at `at`, or undefined if the change continues another one. */
export function extendHistory(
  before: History,
  at: Revision,
  { previousDigest, digest, spanId, stored }: HistoryExtended,
): History | undefined {
  if (previousDigest !== before.digest) return undefined;
  const isNewSpan = before.spans.at(-1)?.id !== spanId;
  return {
    revision: at,
    digest,
    spans: isNewSpan ? withSpan(before, spanId, false) : before.spans,
    // A new active controller does not know what an absent voter has stored.
    stored: stored.map(({ voter, revision: known }) => ({
      voter,
      revision: revision(Math.max(known, storedBy(before.stored, voter))),
    })),
  };
}

/** Returns the history that a quorum recovery starts. `isChoice` is set if it ends a fork. */
export function recoveredHistory(
  before: History,
  at: Revision,
  { id, isChoice }: Omit<HistorySpan, 'after'>,
): History {
  return { revision: at, digest: id, spans: withSpan(before, id, isChoice), stored: [] };
}

/** Whether each history has a change that the other lacks. A quorum recovery drops changes on purpose. */
export function haveForked(a: History, b: History): boolean {
  const [older, newer] = a.revision <= b.revision ? [a, b] : [b, a];
  if (older.revision === newer.revision) return older.digest !== newer.digest;
  return !spansQuorumRecovery(older, newer) && differAt(older, newer, older.revision);
}

/** Whether `own` is the side of a fork that the operator did not choose. */
export function wasAbandoned(own: History, current: History): boolean {
  if (!spansQuorumRecovery(own, current)) return false;
  const choice = current.spans.find(
    ({ isChoice, after }) => isChoice && !spansQuorumRecovery({ revision: after }, own),
  );
  return choice !== undefined && differAt(own, current, Math.min(own.revision, choice.after));
}

/** The spans that a node at revision `known` needs to compare its history with this one. */
export function spansSince({ spans }: History, known: number): readonly HistorySpan[] {
  return spans.slice(Math.max(0, spanIndexAt(spans, known)));
}

/** The revision that a voter is known to have stored, or 0. */
export function storedBy(stored: readonly VoterRevision[], tag: number): number {
  return stored.find(({ voter }) => voter === tag)?.revision ?? 0;
}

/** Names a history in messages, as in `5e0c91d2 at revision 52`. */
export function describeHistory({ digest, revision: at }: History): string {
  return `${digest.toString(16).padStart(8, '0')} at revision ${at}`;
}

function withSpan(before: History, id: number, isChoice: boolean): HistorySpan[] {
  return [...before.spans, { id, after: before.revision, isChoice }].slice(-maxSpans);
}

/** Whether the changes at this revision belong to different spans. False if either is forgotten. */
function differAt(a: History, b: History, at: number): boolean {
  const [first, second] = [a, b].map(({ spans }) => spans[spanIndexAt(spans, at)]);
  return first !== undefined && second !== undefined && first.id !== second.id;
}

function spanIndexAt(spans: readonly HistorySpan[], at: number): number {
  return spans.findLastIndex(({ after }) => after < at);
}
