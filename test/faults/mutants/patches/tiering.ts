/** Mutants of uploads, and of deletions from the disks and the bucket. */
import type { Mutant } from '../patch.ts';

const policy = 'broker/tiering/core/tiering-policy.ts';
const roles = 'broker/replication/core/roles.ts';
const bucket = 'broker/tiering/partition-bucket.ts';

export const tieringMutants: readonly Mutant[] = [
  {
    name: 'tiering/delete-before-upload',
    rule: 'local-or-in-manifest',
    breaks: 'Local retention deletes records that are not in the manifest.',
    patches: [
      {
        file: 'broker/storage/log/log-retention.ts',
        find: 'config.isTiered ? uploadedEnd : Infinity',
        replace: 'Infinity',
      },
    ],
  },
  {
    name: 'tiering/overwrite-manifest',
    rule: 'manifest-is-contiguous',
    breaks: 'A manifest is written unconditionally, so a late write replaces a newer one.',
    patches: [
      { file: bucket, find: 'ifVersion: replaces ?? null', replace: 'ifVersion: undefined' },
    ],
  },
  {
    name: 'tiering/remove-newer-object',
    rule: 'listed-objects-never-change',
    breaks: 'An object counts as an orphan although a later manifest may list it.',
    patches: [{ file: policy, find: 'objectSequence <= manifest.sequence', replace: 'true' }],
  },
  {
    name: 'tiering/list-before-storing',
    rule: 'bucket-holds-a-prefix',
    breaks: 'The manifest lists an object whose upload has not finished.',
    patches: [
      {
        file: bucket,
        find: "await this.#store.put(this.keyOf(object.extent, 'log'), object.parts, { signal })",
        replace: "this.#store.put(this.keyOf(object.extent, 'log'), object.parts).catch(() => {})",
      },
    ],
  },
  {
    name: 'tiering/trust-epochs-after-fork',
    rule: 'manifest-is-contiguous',
    breaks:
      "A new leader takes the other side's uploaded records for its own, because the epochs match.",
    patches: [{ file: roles, find: '!lastBatchDiffers && ', replace: '' }],
  },
  {
    name: 'tiering/restart-without-copy',
    rule: 'chosen-history-is-complete',
    breaks: 'A leader whose log contradicts the bucket discards it without a copy.',
    patches: [
      { file: roles, find: 'if (log.logEndOffset > log.logStartOffset)', replace: 'if (false)' },
    ],
  },
  {
    name: 'tiering/keep-orphans',
    rule: 'bucket-catches-up',
    breaks: 'The objects of failed uploads are never removed.',
    patches: [{ file: policy, find: 'objectSequence <= manifest.sequence', replace: 'false' }],
  },
];
