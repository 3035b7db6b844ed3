/** Mutants of the checks that a broker's store and its log folders account for each other. */
import type { Mutant } from '../patch.ts';

export const lostLogMutants: readonly Mutant[] = [
  {
    name: 'lost-logs/trust-absence',
    rule: 'missing-log-is-lost',
    breaks: 'A log that has vanished is created empty, and reported as intact.',
    patches: [
      {
        file: 'broker/storage/log-directory.ts',
        find: 'if (store.hasEveryLog) return;',
        replace: 'return;',
      },
    ],
  },
  {
    name: 'lost-logs/suspect-every-absence',
    rule: 'missing-log-is-lost',
    breaks: 'A log that was assigned while its broker was down counts as lost.',
    patches: [
      {
        file: 'broker/storage/log-directory.ts',
        find: 'if (store.hasEveryLog) return;',
        replace: '',
      },
    ],
  },
  {
    name: 'lost-logs/ignore-folder',
    rule: 'missing-log-is-lost',
    breaks: 'The records of a folder without metadata are discarded.',
    patches: [
      { file: 'broker/storage/recovery/startup.ts', find: 'changes.adopt(key);', replace: '' },
    ],
  },
  {
    name: 'lost-logs/trust-idle-flag',
    rule: 'missing-log-is-lost',
    breaks: 'A log whose active flag was lost is cut back to its checkpoint end.',
    patches: [
      {
        file: 'broker/storage/recovery/startup.ts',
        find: 'changes.markActive(key);',
        replace: ';',
      },
    ],
  },
  {
    name: 'lost-logs/keep-stamp',
    rule: 'missing-log-is-lost',
    breaks: 'A store from just before a log was created passes for the current one.',
    patches: [
      {
        file: 'broker/replication/replica-manager.ts',
        find: 'this.#options.onLogsCreated?.();',
        replace: '',
      },
    ],
  },
  {
    name: 'lost-logs/trust-reverted-machine',
    rule: 'mark-suspects-first',
    breaks:
      'A broker that was reverted with its memory adopts the current stamp, and stays electable.',
    patches: [
      {
        file: 'broker/cluster/registration.ts',
        find: 'stamp > this.#latest.stamp + 1',
        replace: 'false',
      },
    ],
  },
  {
    name: 'lost-logs/ignore-checksums',
    rule: 'store-rows-have-checksums',
    breaks: 'Rows that fail their checksum are used.',
    patches: [
      {
        file: 'broker/storage/checksummed-store.ts',
        find: 'this.#isSaving ? this.#compare(saved) : []',
        replace: '[]',
      },
    ],
  },
];
