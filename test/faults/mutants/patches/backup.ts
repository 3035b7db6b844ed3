/** Mutants of recovery points, the ownership of a bucket, and restores. */
import type { Mutant } from '../patch.ts';

const catalog = 'broker/backup/core/catalog.ts';
const points = 'broker/backup/core/recovery-point.ts';
const contents = 'broker/backup/core/point-contents.ts';
const policy = 'broker/backup/core/copy-policy.ts';
const maker = 'broker/backup/point-maker.ts';
const leader = 'broker/backup/leader-backups.ts';
const plan = 'broker/backup/restore-plan.ts';
const restore = 'broker/backup/restore.ts';
const takeover = 'broker/backup/takeover.ts';

export const backupMutants: readonly Mutant[] = [
  {
    name: 'backup/ends-before-offsets',
    rule: 'restore-skips-no-work',
    breaks: 'A point reads the ends of the logs before it copies the offsets.',
    patches: [
      {
        file: maker,
        find: 'const shards = await this.#copyProgress(before);',
        replace: '',
      },
      {
        file: maker,
        find: 'const after = await this.#latestImage();',
        replace:
          'const shards = await this.#copyProgress(before); const after = await this.#latestImage();',
      },
    ],
  },
  {
    name: 'backup/end-at-high-watermark',
    rule: 'restore-skips-no-work',
    breaks: 'A point ends at the high watermark, below acknowledged outputs.',
    patches: [
      {
        file: leader,
        find: 'endOffset: replica.logEndOffset',
        replace: 'endOffset: replica.highWatermark',
      },
    ],
  },
  {
    name: 'backup/publish-before-upload',
    rule: 'restore-skips-no-work',
    breaks: 'A point is published while its records wait for their upload.',
    patches: [
      {
        file: leader,
        find: 'await remote.upload(endOffset, keepFrom, wait)',
        replace: '(await remote.upload(0, keepFrom, wait))',
      },
    ],
  },
  {
    name: 'backup/publish-despite-failure',
    rule: 'restore-skips-no-work',
    breaks: 'A point is published although a coordinator or a partition could not be copied.',
    patches: [
      {
        file: maker,
        find: 'if (gaps.length === 0) return',
        replace: 'return',
      },
    ],
  },
  {
    name: 'backup/partial-point-advances-groups',
    rule: 'restore-skips-no-work',
    breaks: 'A partial point has progress whose outputs may be in its gaps.',
    patches: [{ file: contents, find: 'shards: previous.root.shards,', replace: 'shards,' }],
  },
  {
    name: 'backup/partial-point-advances-schedules',
    rule: 'restore-skips-no-work',
    breaks: 'A partial point has the newest positions of schedules.',
    patches: [
      {
        file: contents,
        find: 'holdsProgress(name, settings) ? undefined : stored.get(key)',
        replace: 'stored.get(key)',
      },
    ],
  },
  {
    name: 'backup/partial-point-drops-inputs',
    rule: 'restore-skips-no-work',
    breaks: 'A partial point leaves out the inputs that were deleted since the last complete one.',
    patches: [
      {
        file: contents,
        find: 'ranges: topics.flatMap((topic) => fill(topic, attempt, previous))',
        replace:
          'ranges: topics.flatMap((topic) => fill(topic, attempt, previous)).map((range) => startAt(range, previous, attempt.starts.get(rangeKey(range))))',
      },
    ],
  },
  {
    name: 'backup/progress-topics-last',
    rule: 'restore-skips-no-work',
    breaks: 'A point copies the positions of schedules after it has read the ends of the logs.',
    patches: [
      {
        file: maker,
        find: 'const after = await this.#latestImage();',
        replace:
          'await this.#storeToEnds(progressTopics); const after = await this.#latestImage();',
      },
    ],
  },
  {
    name: 'backup/restore-later-progress',
    rule: 'restore-skips-no-work',
    breaks: 'A restore includes the positions of schedules that were uploaded after its point.',
    patches: [
      {
        file: 'broker/backup/restore-source.ts',
        find: 'query.isExact || holdsProgress(name, readTopicSettings(config, defaults))',
        replace: 'query.isExact',
      },
    ],
  },
  {
    name: 'backup/keep-stale-metadata',
    rule: 'restore-skips-no-work',
    breaks: 'A restored offset keeps metadata that describes records which are gone.',
    patches: [
      {
        file: plan,
        find: "isBehindProgress || position < copy.offset ? '' : copy.metadata",
        replace: 'copy.metadata',
      },
    ],
  },
  {
    name: 'backup/expire-complete-point',
    rule: 'keep-what-points-need',
    breaks: 'The newest complete point expires while later ones are partial.',
    patches: [
      {
        file: catalog,
        find: 'newestComplete(earlier.filter((point) => point.completedAtMs <= cutoffMs))',
        replace: 'earlier.findLast((point) => point.completedAtMs <= cutoffMs)',
      },
    ],
  },
  {
    name: 'backup/hide-gaps',
    rule: 'restore-from-one-point',
    breaks: 'A restore reports success although its progress may skip work in a gap.',
    patches: [{ file: restore, find: '+ this.omissions.length', replace: '' }],
  },
  {
    name: 'backup/hide-missing-positions',
    rule: 'restore-from-one-point',
    breaks: 'A restore reports success although it has none of the positions of schedules.',
    patches: [
      { file: 'broker/backup/restore-source.ts', find: 'lacking.length === 0', replace: 'true' },
    ],
  },
  {
    name: 'backup/ignore-divergence',
    rule: 'restore-skips-no-work',
    breaks: 'A restored offset stays beyond the end of its leader epoch.',
    patches: [
      {
        file: 'broker/backup/core/rewind.ts',
        find: 'next?.startOffset ?? position',
        replace: 'position',
      },
    ],
  },
  {
    name: 'backup/forget-queue-progress',
    rule: 'restore-skips-no-work',
    breaks: 'A restored queue starts where its settings say.',
    patches: [
      {
        file: plan,
        find: 'hasProgress ? planShares(source, queues, isSameLog) : []',
        replace: '[]',
      },
    ],
  },
  {
    name: 'backup/forget-unfinished-jobs',
    rule: 'restore-skips-no-work',
    breaks: 'A restored queue counts every job below its scan offset as finished.',
    patches: [
      {
        file: 'broker/queue/core/restored-progress.ts',
        find: 'part.jobs.push(...jobs);',
        replace: '',
      },
    ],
  },
  {
    name: 'backup/keep-later-deletions',
    rule: 'restore-skips-no-work',
    breaks: 'A takeover hides inputs that were deleted after the point.',
    patches: [
      {
        file: takeover,
        find: 'start < manifest.startOffset && start >= manifest.retainedOffset',
        replace: 'false',
      },
    ],
  },
  {
    name: 'backup/append-across-histories',
    rule: 'restore-skips-no-work',
    breaks: 'The copy of a compacted log is continued after an unclean election.',
    patches: [{ file: policy, find: 'copy.uncleanEpoch === log.uncleanEpoch &&', replace: '' }],
  },
  {
    name: 'backup/miss-tombstone',
    rule: 'restore-skips-no-work',
    breaks: 'A copy is continued although a tombstone may have come and gone.',
    patches: [
      {
        file: policy,
        find: 'mayLackTombstone && nowMs - currentAtMs >= log.deleteRetentionMs / 2',
        replace: 'false',
      },
    ],
  },
  {
    name: 'backup/remove-named-page',
    rule: 'keep-what-points-need',
    breaks: 'A page is removed although the horizon names it.',
    patches: [{ file: points, find: '&& !this.#pages.has(name)', replace: '' }],
  },
  {
    name: 'backup/remove-held-copy',
    rule: 'keep-what-points-need',
    breaks: 'A copy is removed although a held point names it.',
    patches: [
      {
        file: points,
        find: 'this.#anchors.some((anchor) => copyIn(anchor) === name)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'backup/release-deleted-records',
    rule: 'keep-what-points-need',
    breaks: 'Deleted records leave the bucket although a point has them.',
    patches: [
      {
        file: 'broker/tiering/core/tiering-policy.ts',
        find: 'Math.min(input.keepFrom, startOffset)',
        replace: 'startOffset',
      },
    ],
  },
  {
    name: 'backup/remove-young-archive',
    rule: 'keep-what-points-need',
    breaks: 'A deleted topic is removed because it is too young for the horizon to name it.',
    patches: [{ file: points, find: 'manifest.revision < root.revision &&', replace: '' }],
  },
  {
    name: 'backup/expire-held-point',
    rule: 'keep-what-points-need',
    breaks: 'A held point expires.',
    patches: [{ file: catalog, find: '|| holdReason !== undefined', replace: '' }],
  },
  {
    name: 'backup/keep-erased-records',
    rule: 'erased-records-leave-bucket',
    breaks: 'The copy of a compacted log is never renewed for its age.',
    patches: [
      { file: policy, find: 'nowMs - copy.beganAtMs >= log.backupRetentionMs', replace: 'false' },
    ],
  },
  {
    name: 'backup/takeover-without-fence',
    rule: 'former-owner-changes-nothing',
    breaks: "A takeover leaves the manifests to the former owner's leaders.",
    patches: [
      {
        file: 'broker/tiering/core/manifest.ts',
        find: 'manifest.ownerGeneration >= owner.ownerGeneration',
        replace: 'true',
      },
    ],
  },
  {
    name: 'backup/ignore-owner',
    rule: 'former-owner-changes-nothing',
    breaks: 'A cluster uses a bucket that belongs to another.',
    patches: [{ file: catalog, find: 'if (owner === cluster) return;', replace: 'return;' }],
  },
  {
    name: 'backup/keep-lock-epoch',
    rule: 'restored-tokens-are-higher',
    breaks: 'A restore does not raise the epoch of lock tokens.',
    patches: [
      {
        file: 'broker/coordinator/lock/lock-coordinator.ts',
        find: 'epochBase() + log.epoch',
        replace: 'log.epoch',
      },
    ],
  },
  {
    name: 'backup/reuse-lock-epoch',
    rule: 'restored-tokens-are-higher',
    breaks: 'Two restores from one point get the same lock epoch.',
    patches: [
      {
        file: restore,
        find: '{ ...this.#options, clusterId, isRestoring: pauses })).lockEpoch',
        replace: '{ ...this.#options, clusterId, isRestoring: pauses })) && 2_000_000',
      },
    ],
  },
  {
    name: 'backup/no-hold-after-loss',
    rule: 'hold-point-before-loss',
    breaks: 'The point before an unclean election is not held.',
    patches: [{ file: points, find: 'epoch !== (epochs.get(key) ?? epoch)', replace: 'false' }],
  },
  {
    name: 'backup/succeed-despite-loss',
    rule: 'restore-from-one-point',
    breaks: 'A restore opens its topics although offsets are missing.',
    patches: [{ file: restore, find: 'await this.#checkLosses(false);', replace: '' }],
  },
  {
    name: 'backup/resume-from-newer-point',
    rule: 'restore-from-one-point',
    breaks: 'A resumed restore chooses its point anew.',
    patches: [
      {
        file: 'broker/backup/restore-choice.ts',
        find: 'if (unfinished !== undefined) return resume(catalog, unfinished, options);',
        replace: '',
      },
    ],
  },
];
