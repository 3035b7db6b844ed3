/** Mutants of schedules. */
import type { Mutant } from '../patch.ts';

const writer = 'client/schedule/schedule-writer.ts';
const core = 'client/schedule/core/occurrences.ts';

export const scheduleMutants: readonly Mutant[] = [
  {
    name: 'schedule/job-outside-transaction',
    rule: 'occurrences-at-most-once',
    breaks: 'A job is written apart from the position.',
    patches: [
      {
        file: writer,
        find: 'const jobs = await Promise.all(occurrences.map((timeMs) => this.#jobAt(timeMs)));',
        replace:
          'const jobs = []; for (const timeMs of occurrences) await this.#producer.send(await this.#jobAt(timeMs));',
      },
    ],
  },
  {
    name: 'schedule/trust-the-lease',
    rule: 'occurrences-at-most-once',
    breaks: 'A new holder neither fences a paused one nor waits for its transaction.',
    patches: [
      { file: writer, find: 'transactionalId: settings.id,', replace: '' },
      { file: writer, find: 'await this.#lock.fence(stateTopic, { signal });', replace: '' },
      { file: writer, find: "level: 'linearizable',", replace: "level: 'leader'," },
      { file: writer, find: '{ guard: this.#lock }', replace: '{}' },
    ],
  },
  {
    name: 'schedule/follow-clock-back',
    rule: 'occurrences-at-most-once',
    breaks: 'A holder whose clock is behind moves the position back.',
    patches: [{ file: core, find: 'Math.max(stored.afterMs,', replace: 'Math.max(0,' }],
  },
  {
    name: 'schedule/read-aborted-position',
    rule: 'skip-only-late-occurrences',
    breaks: 'A new holder believes the position of an aborted occurrence.',
    patches: [
      { file: writer, find: 'follow: false,', replace: "follow: false, isolation: 'uncommitted'," },
    ],
  },
  {
    name: 'schedule/resume-from-now',
    rule: 'skip-only-late-occurrences',
    breaks: 'The occurrences during a takeover are lost.',
    patches: [{ file: core, find: 'Math.min(nowMs, stored.nextMs - 1)', replace: 'nowMs' }],
  },
];
