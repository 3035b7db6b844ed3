/** Mutants of queue delivery. */
import type { Mutant } from '../patch.ts';

const file = 'broker/queue/core/share-partition.ts';

export const queueMutants: readonly Mutant[] = [
  {
    name: 'queue/forget-acknowledgement',
    rule: 'S31',
    breaks: 'A leader confirms an acknowledgement without storing it.',
    patches: [
      {
        file,
        find: 'row.status = Status.finished; this.#markChanged(row.offset);',
        replace: 'row.status = Status.finished;',
      },
    ],
  },
  {
    name: 'queue/store-acquired-as-finished',
    rule: 'S32',
    breaks: 'The stored state omits acquired records, so a failover loses them.',
    patches: [
      {
        file,
        find: 'const { status } = row;',
        replace: 'const { status } = row; if (status === Status.acquired) continue;',
      },
    ],
  },
  {
    name: 'queue/ignore-key-order',
    rule: 'S33',
    breaks: 'A record does not wait for the previous one of its key.',
    patches: [{ file, find: 'if (previous === undefined) return', replace: 'return' }],
  },
  {
    name: 'queue/skip-delay-behind-key',
    rule: 'S33',
    breaks: 'A record that has waited for its key is delivered before its due time.',
    patches: [
      { file, find: 'this.#schedule(next, next.timeMs)', replace: 'this.#schedule(next, 0)' },
    ],
  },
  {
    name: 'queue/expire-all-locks',
    rule: 'S33',
    breaks: 'The expiry of one lock ends all others too.',
    patches: [{ file, find: 'if (row.timeMs > nowMs)', replace: 'if (false)' }],
  },
  {
    name: 'queue/never-expire-locks',
    rule: 'L12',
    breaks: 'A record stays with a worker that has vanished.',
    patches: [{ file, find: 'this.#time.nowMs + lockMs', replace: 'Infinity' }],
  },
];
