/** Mutants of what keeps restarts and reassignments from hiding damage or making it permanent. */
import type { Mutant } from '../patch.ts';

const reassignment = 'controller/state/core/reassignment.ts';
const verifier = 'broker/replication/repair/log-verifier.ts';

export const knownDamageMutants: readonly Mutant[] = [
  {
    name: 'known-damage/delete-unverified',
    rule: 'verify-before-deleting',
    breaks: 'A reassignment deletes replicas although no remaining one has been read.',
    patches: [
      {
        file: reassignment,
        find: 'if (state.needsVerification ||',
        replace: 'if (',
      },
    ],
  },
  {
    name: 'known-damage/release-when-replaced',
    rule: 'verify-before-deleting',
    breaks: 'A new target deletes a replica that is down while the leader waits for its copy.',
    patches: [{ file: reassignment, find: 'needsVerification === true ||', replace: '' }],
  },
  {
    name: 'known-damage/drop-idle-replica',
    rule: 'verify-before-deleting',
    breaks:
      'A new target at once drops a replica outside the ISR, which may have the only intact copy.',
    patches: [
      {
        file: reassignment,
        find: '|| state.needsVerification) return [];',
        replace: ') return [];',
      },
    ],
  },
  {
    name: 'known-damage/verified-despite-damage',
    rule: 'verify-before-deleting',
    breaks: 'A leader reports its log as verified before the damage is repaired.',
    patches: [{ file: verifier, find: "&& condition === 'intact'", replace: '' }],
  },
  {
    name: 'known-damage/verified-unread',
    rule: 'verify-before-deleting',
    breaks: 'A leader reports its log as verified without having read it.',
    patches: [{ file: verifier, find: 'let isScanned = false;', replace: 'let isScanned = true;' }],
  },
  {
    name: 'known-damage/forget-at-restart',
    rule: 'damage-is-remembered',
    breaks: 'A restarted broker no longer reports the records that it has lost.',
    patches: [
      {
        file: 'broker/replication/replica-manager.ts',
        find: 'this.batchRepairs.resume()',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'known-damage/scrub-starts-over',
    rule: 'damage-is-remembered',
    breaks: 'A broker that restarts often never scrubs the end of its logs.',
    patches: [
      {
        file: 'broker/storage/log-directory.ts',
        find: '= context.store.scrubPosition();',
        replace: '= undefined;',
      },
    ],
  },
  {
    name: 'known-damage/redo-only-newest-file',
    rule: 'recover-from-checkpoint',
    breaks: 'After its floor was lost, only the newest file of the flush journal is redone.',
    patches: [
      {
        file: 'broker/storage/recovery/journal-redo.ts',
        find: 'run.first - 1 !== runs[index - 1]?.last',
        replace: 'true',
      },
    ],
  },
  {
    name: 'known-damage/sequence-below-fence',
    rule: 'recover-from-checkpoint',
    breaks: "After its floor was lost, the flush journal continues below a log's fence.",
    patches: [
      { file: 'broker/storage/recovery/startup.ts', find: 'store.highestFence()', replace: '0' },
    ],
  },
];
