/** The lessons, in display order. Each is loaded only when it runs. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Choices, LessonInfo } from '../../console/lesson-messages.ts';
import type { LazyLesson } from './harness/lesson.ts';

export const lessons: readonly LazyLesson[] = [
  {
    name: 'failover',
    title: 'Leader failover',
    summary:
      'Losing the leader under load stalls writes briefly. Only acks=leader can lose records.',
    choices: [
      { name: 'acks', label: 'Acks', values: ['all', 'semi-sync', 'leader'] },
      { name: 'failure', label: 'Failure', values: ['crash', 'freeze', 'isolation'] },
      { name: 'session-ms', label: 'Session timeout (ms)', values: ['2000', '1000', '5000'] },
    ],
    load: async () => (await import('./failover.ts')).failoverLesson,
  },
  {
    name: 'isr',
    title: 'The ISR shrinks and grows',
    summary:
      'Slow followers leave the ISR and rejoin; below min ISR, acks=all writes are rejected.',
    choices: [
      { name: 'min-isr', label: 'Min ISR', values: ['2', '1'] },
      { name: 'max-lag-ms', label: 'Allowed lag (ms)', values: ['1000', '3000'] },
    ],
    load: async () => (await import('./isr.ts')).isrLesson,
  },
  {
    name: 'async-loss',
    title: 'What a crash loses',
    summary:
      'A leader crash can lose acks=leader records, but not acks=semi-sync or acks=all records.',
    load: async () => (await import('./async-loss.ts')).asyncLossLesson,
  },
  {
    name: 'split-brain',
    title: 'Split brain',
    summary: 'An isolated leader is fenced, and the records that only it accepted are truncated.',
    load: async () => (await import('./split-brain.ts')).splitBrainLesson,
  },
  {
    name: 'slow-disk',
    title: 'A slow disk',
    summary:
      'One slow disk delays acks=all until the cluster routes around it. Semi-sync never waits for it.',
    choices: [{ name: 'acks', label: 'Acks', values: ['all', 'semi-sync'] }],
    load: async () => (await import('./slow-disk.ts')).slowDiskLesson,
  },
  {
    name: 'acks',
    title: 'The four acks levels',
    summary: 'The four acks levels trade latency against records lost in a crash.',
    load: async () => (await import('./acks.ts')).acksLesson,
  },
  {
    name: 'detection',
    title: 'Choosing a session timeout',
    summary: 'Short session timeouts cause needless elections; long ones cause long stalls.',
    load: async () => (await import('./detection.ts')).detectionLesson,
  },
  {
    name: 'semi-sync-degrade',
    title: 'Semi-sync without followers',
    summary:
      'A topic can let semi-sync fall back to acks=leader; every affected receipt reports it.',
    choices: [{ name: 'timeout-ms', label: 'Semi-sync timeout (ms)', values: ['500', '2000'] }],
    load: async () => (await import('./semi-sync-degrade.ts')).semiSyncFallbackLesson,
  },
  {
    name: 'rolling',
    title: 'Rolling restart',
    summary: 'A rolling restart under load fails no sends.',
    load: async () => (await import('./rolling.ts')).rollingLesson,
  },
  {
    name: 'controller',
    title: 'Losing the controllers',
    summary: 'A standby replaces a failed controller; acks=all writes continue without a quorum.',
    load: async () => (await import('./controller.ts')).controllerLesson,
  },
  {
    name: 'routing',
    title: 'Reading from followers',
    summary: 'Writes go to the leader and reads to any replica; a session reads its own writes.',
    load: async () => (await import('./routing.ts')).routingLesson,
  },
  {
    name: 'lag',
    title: 'Stale follower reads',
    summary: 'Follower reads add throughput, at the cost of measurable staleness.',
    load: async () => (await import('./lag.ts')).lagLesson,
  },
  {
    name: 'scale',
    title: 'Scaling writes',
    summary: 'Write throughput scales with leaders, not with followers.',
    load: async () => (await import('./scale.ts')).scaleLesson,
  },
  {
    name: 'fencing',
    title: 'Fencing tokens',
    summary: 'A paused lock holder corrupts a log, unless its writes carry a fencing token.',
    load: async () => (await import('./fencing.ts')).fencingLesson,
  },
  {
    name: 'transactions',
    title: 'Transactions through crashes',
    summary: 'A processor and its coordinator are killed in mid-transfer; the totals stay right.',
    load: async () => (await import('./transactions.ts')).transactionsLesson,
  },
];

export function findLesson(name: string): LazyLesson {
  const lesson = lessons.find((candidate) => candidate.name === name);
  if (lesson !== undefined) return lesson;
  throw invalid(
    `unknown lesson ${quote(name)}`,
    lessons.map((known) => known.name),
  );
}

/** Checks the wanted choices, and adds the defaults of the others. */
export function resolveChoices(
  { name: lesson, choices = [] }: LessonInfo,
  wanted: Choices,
): Choices {
  for (const [name, value] of Object.entries(wanted)) {
    const choice = choices.find((candidate) => candidate.name === name);
    if (choice === undefined)
      throw invalid(
        `the lesson "${lesson}" has no choice ${quote(name)}`,
        choices.map((known) => known.name),
      );
    if (!choice.values.includes(value))
      throw invalid(`invalid ${name} ${quote(value)}`, choice.values);
  }
  return Object.fromEntries(choices.map(({ name, values }) => [name, wanted[name] ?? values[0]]));
}

function invalid(problem: string, expected: readonly string[]): HighwaterError {
  const fix =
    expected.length === 0 ? 'run it without choices' : `expected one of ${expected.join(', ')}`;
  return new HighwaterError('INVALID_REQUEST', `${problem}; ${fix}`);
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 100));
}
