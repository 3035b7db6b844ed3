/**
 * Who may write to a topic. The state is stored in the topic setting `guard.lock`, which holds the name
 * of a lock or a reserved value. Only this file knows the reserved values.
 */

/** While `promoting`, even the mirror is shut out, so that a promotion can copy the last group offsets. */
export type MirrorPhase = 'copying' | 'promoting';

export type TopicState =
  | { readonly kind: 'open' }
  /** Accepts only writes that are guarded by this lock. */
  | { readonly kind: 'locked'; readonly lock: string }
  /** Accepts only restored batches. The ID of the original lets an interrupted restore recognize its work. */
  | { readonly kind: 'restoring'; readonly sourceId: string }
  /** Accepts only copied batches. It follows the deletions of its source instead of its own retention. */
  | { readonly kind: 'mirroring'; readonly phase: MirrorPhase };

const restorePrefix = '__restoring-';
const mirrorValues = { copying: '__mirroring', promoting: '__promoting' };

/** Decodes a topic's `guard.lock`. */
export function topicState(guardLock: string | undefined): TopicState {
  if (guardLock === undefined || guardLock === '') return { kind: 'open' };
  if (guardLock === mirrorValues.copying) return { kind: 'mirroring', phase: 'copying' };
  if (guardLock === mirrorValues.promoting) return { kind: 'mirroring', phase: 'promoting' };
  return guardLock.startsWith(restorePrefix)
    ? { kind: 'restoring', sourceId: guardLock.slice(restorePrefix.length) }
    : { kind: 'locked', lock: guardLock };
}

/** Encodes a state as a `guard.lock`. */
export function guardLockFor(state: TopicState): string {
  if (state.kind === 'restoring') return restorePrefix + state.sourceId;
  if (state.kind === 'mirroring') return mirrorValues[state.phase];
  return state.kind === 'locked' ? state.lock : '';
}
