/** The kinds of cluster events that controllers record in the event journal. */
export const eventKinds = [
  'cluster-formed',
  'controller-elected',
  'controller-unreachable',
  'controller-slow',
  'broker-registered',
  'broker-fenced',
  'broker-unfenced',
  'broker-stopping',
  'broker-intent-changed',
  'broker-degraded',
  'broker-on-probation',
  'broker-restored',
  'broker-altered',
  'broker-removed',
  'duplicate-address',
  'topic-created',
  'topic-deleted',
  'topic-altered',
  'partitions-added',
  'isr-changed',
  'semi-sync-changed',
  'leadership-transfer-started',
  'leadership-transfer-cancelled',
  'election-started',
  'election-waiting',
  'leader-elected',
  'unclean-election',
  'reassignment-started',
  'reassignment-cancelled',
  'reassignment-advanced',
  'repair-started',
  'repair-blocked',
  'repair-ended',
  'voters-changed',
  'voter-storage-lost',
  'features-finalized',
  'transaction-resolved',
  'queue-records-dropped',
  'coordinator-state-lost',
] as const;

export type EventKind = (typeof eventKinds)[number];

/** The position of an event in the event journal. Comparable across controllers. */
export interface EventPosition {
  readonly revision: number;
  readonly sequence: number;
}

/**
 * Orders events by revision, then by sequence. Each controller numbers its own events, but all
 * events of one revision come from the same controller.
 */
export function isEventBefore(a: EventPosition, b: EventPosition): boolean {
  if (a.revision !== b.revision) return a.revision < b.revision;
  return a.sequence < b.sequence;
}
