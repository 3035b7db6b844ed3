/** The lessons, in display order. Each is loaded only when it runs. */
import type { LazyLesson } from './lesson.ts';

export const lessons: readonly LazyLesson[] = [
  {
    name: 'routing',
    summary: 'Writes go to the leader and reads to any replica; a session reads its own writes.',
    load: async () => (await import('./lessons/routing.ts')).routingLesson,
  },
  {
    name: 'async-loss',
    summary:
      'A leader crash can lose acks=leader records, but not acks=semi-sync or acks=all records.',
    load: async () => (await import('./lessons/async-loss.ts')).asyncLossLesson,
  },
  {
    name: 'isr',
    summary:
      'Slow followers leave the ISR and rejoin; below min ISR, acks=all writes are rejected.',
    load: async () => (await import('./lessons/isr.ts')).isrLesson,
  },
  {
    name: 'failover',
    summary: 'Killing the leader under load causes a short stall, but no loss or duplicates.',
    load: async () => (await import('./lessons/failover.ts')).failoverLesson,
  },
  {
    name: 'split-brain',
    summary: 'An isolated leader is fenced, and the records that only it accepted are truncated.',
    load: async () => (await import('./lessons/split-brain.ts')).splitBrainLesson,
  },
  {
    name: 'fencing',
    summary: 'A paused lock holder corrupts a log, unless its writes carry a fencing token.',
    load: async () => (await import('./lessons/fencing.ts')).fencingLesson,
  },
  {
    name: 'transactions',
    summary: 'A processor and its coordinator are killed in mid-transfer; the totals stay right.',
    load: async () => (await import('./lessons/transactions.ts')).transactionsLesson,
  },
  {
    name: 'controller',
    summary: 'A standby replaces a failed controller; acks=all writes continue without a quorum.',
    load: async () => (await import('./lessons/controller.ts')).controllerLesson,
  },
  {
    name: 'semi-sync-degrade',
    summary: 'A topic can let semi-sync degrade to acks=leader; every affected receipt reports it.',
    load: async () => (await import('./lessons/semi-sync-degrade.ts')).semiSyncDegradeLesson,
  },
  {
    name: 'lag',
    summary: 'Follower reads add throughput, at the cost of measurable staleness.',
    load: async () => (await import('./lessons/lag.ts')).lagLesson,
  },
  {
    name: 'scale',
    summary: 'Write throughput scales with leaders, not with followers.',
    load: async () => (await import('./lessons/scale.ts')).scaleLesson,
  },
  {
    name: 'acks',
    summary: 'The four acks levels trade latency against records lost in a crash.',
    load: async () => (await import('./lessons/acks.ts')).acksLesson,
  },
  {
    name: 'detection',
    summary: 'Short session timeouts cause needless elections; long ones cause long stalls.',
    load: async () => (await import('./lessons/detection.ts')).detectionLesson,
  },
  {
    name: 'rolling',
    summary: 'A rolling restart under load fails no sends.',
    load: async () => (await import('./lessons/rolling.ts')).rollingLesson,
  },
];
