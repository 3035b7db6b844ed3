/** Mutants of partition logs: truncation, flushing, recovery and producer state. */
import type { Mutant } from '../patch.ts';

export const storageMutants: readonly Mutant[] = [
  {
    name: 'storage/keep-truncated-epochs',
    rule: 'truncation-trims-state',
    breaks: 'Truncation leaves the epoch history unchanged.',
    patches: [
      {
        file: 'broker/storage/log/log-truncation.ts',
        find: 'metadata.epochs = truncateEpochs(metadata.epochs, end.offset);',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/keep-truncated-producers',
    rule: 'truncation-trims-state',
    breaks: 'Truncation leaves the in-memory producer state unchanged.',
    patches: [
      {
        file: 'broker/storage/log/log-truncation.ts',
        find: 'producers.adopt(await producers.replay(segments, end.offset).catch(() => undefined));',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/keep-truncated-snapshots',
    rule: 'truncation-trims-state',
    breaks: 'Truncation keeps producer snapshots above the new log end offset.',
    patches: [
      {
        file: 'broker/storage/log/log-truncation.ts',
        find: 'changes.truncateProducers(key, end.offset);',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/truncate-without-intent',
    rule: 'truncation-is-crash-safe',
    breaks: 'Files are truncated before the intent to truncate is durable.',
    patches: [
      {
        file: 'broker/storage/log/log-truncation.ts',
        find: 'metadata.isTruncating = true; await metadata.save(changes);',
        replace: '',
      },
      {
        file: 'broker/storage/log/log-truncation.ts',
        find: 'isTruncating = false; await metadata.save();',
        replace: 'isTruncating = false; await metadata.save(changes);',
      },
    ],
  },
  {
    name: 'storage/abandon-interrupted-truncation',
    rule: 'truncation-is-crash-safe',
    breaks: 'Recovery does not finish a truncation that a crash interrupted.',
    patches: [
      {
        file: 'broker/storage/recovery/log-recovery.ts',
        find: 'known.isTruncating && !input.hadMissingFiles',
        replace: 'false',
      },
    ],
  },
  {
    name: 'storage/delete-above-watermark',
    rule: 'retention-and-resets',
    breaks: 'Retention deletes records above the high watermark.',
    patches: [
      {
        file: 'broker/storage/log/log-retention.ts',
        find: 'Math.min(transactions.lastStableOffset ?? metadata.logStartOffset',
        replace: 'Math.min(this.log.logEndOffset',
      },
      {
        file: 'broker/storage/log/log-retention.ts',
        find: 'if (to > highWatermark)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'storage/compact-above-watermark',
    rule: 'retention-and-resets',
    breaks: 'Compaction processes records above the high watermark.',
    patches: [
      {
        file: 'broker/storage/cleaner/log-compactor.ts',
        find: 'Math.min(log.transactions.lastStableOffset ?? 0, this.#highWatermark)',
        replace: 'log.logEndOffset',
      },
    ],
  },
  {
    name: 'storage/ignore-verified-end',
    rule: 'replica-eligibility',
    breaks: 'A log that lost verified records is not marked as damaged.',
    patches: [
      {
        file: 'broker/storage/recovery/log-recovery.ts',
        find: 'tail.end.offset < (known.verifiedEnd ?? 0)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'storage/treat-corruption-as-torn-write',
    rule: 'torn-tail-or-corruption',
    breaks: 'Corruption that is followed by valid batches is treated as a torn write.',
    patches: [
      {
        file: 'broker/storage/recovery/tail-verdict.ts',
        find: 'if (hasLaterBatch) continue;',
        replace: 'continue;',
      },
    ],
  },
  {
    name: 'storage/truncate-before-marking-damage',
    rule: 'torn-tail-or-corruption',
    breaks: 'Recovery truncates corrupt bytes before it has recorded the damage.',
    patches: [
      {
        file: 'broker/storage/recovery/log-recovery.ts',
        find: "verdict === 'damaged' && isMetadataIntact",
        replace: 'false',
      },
    ],
  },
  {
    name: 'storage/ignore-short-write',
    rule: 'write-fully-before-flush',
    breaks: 'A short write is treated as complete.',
    patches: [
      {
        file: 'broker/storage/segment/segment.ts',
        find: 'writeAll(this.#lease.handle, group.buffers, this.#bytes, group.bytes)',
        replace: 'this.#lease.handle.write(group.buffers, this.#bytes)',
      },
    ],
  },
  {
    name: 'storage/skip-segment-sync',
    rule: 'flush-before-send',
    breaks: 'Written bytes count as stored without a sync of the segment file.',
    patches: [
      {
        file: 'broker/storage/flush/unflushed-files.ts',
        find: 'for (const { segment } of flushed) await segment.sync();',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/skip-journal-sync',
    rule: 'flush-before-send',
    breaks: 'Journalled bytes count as stored without a sync of the journal.',
    patches: [
      {
        file: 'broker/storage/flush/flush-journal.ts',
        find: 'await file.handle.sync();',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/skip-directory-sync',
    rule: 'write-fully-before-flush',
    breaks: 'A new segment counts as flushed before its directory entry is.',
    patches: [
      {
        file: 'broker/storage/flush/unflushed-files.ts',
        find: 'if (hadNewFile)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'storage/retry-failed-flush',
    rule: 'failed-flush-is-fatal',
    breaks: 'A failed flush is retried.',
    patches: [
      {
        file: 'broker/storage/flush/unflushed-files.ts',
        find: 'this.#context.onFatal(error); throw error;',
        replace: 'return this.#flushOnce();',
      },
    ],
  },
  {
    name: 'storage/trust-page-cache',
    rule: 'failed-flush-is-fatal',
    breaks: 'Recovery does not rewrite pages whose flush may have failed.',
    patches: [
      {
        file: 'broker/storage/recovery/log-recovery.ts',
        find: 'bytesBelow(file, known.checkpointEnd)',
        replace: 'file.bytes',
      },
    ],
  },
  {
    name: 'storage/skip-free-space-check',
    rule: 'disk-reserve',
    breaks: 'Appends are accepted although the disk is full.',
    patches: [
      {
        file: 'broker/storage/log/log-capacity.ts',
        find: 'space.hasSpace(bytes)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'storage/keep-partial-write',
    rule: 'disk-reserve',
    breaks: 'The bytes of a failed write stay in the segment.',
    patches: [
      {
        file: 'broker/storage/segment/segment.ts',
        find: 'if (!this.#mayHavePartialWrite) return;',
        replace: 'if (true) return;',
      },
    ],
  },
  {
    name: 'storage/skip-read-checksums',
    rule: 'verify-every-batch',
    breaks: 'Batches are served from disk without verifying their checksums.',
    patches: [
      {
        file: 'broker/storage/log/log-reader.ts',
        find: "crcMatches(chunk, header) ? checkEpoch(header, epochs) : 'checksum mismatch'",
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'storage/skip-read-offset-check',
    rule: 'detect-misplaced-batches',
    breaks: 'A batch is served although its offset does not continue the log.',
    patches: [
      {
        file: 'broker/storage/log/log-reader.ts',
        find: '{ nextOffset, epoch, checkCrc: false }',
        replace: '{ nextOffset: undefined, epoch, checkCrc: false }',
      },
    ],
  },
  {
    name: 'storage/verify-last-segment-only',
    rule: 'recover-from-checkpoint',
    breaks: 'Recovery verifies checksums only in the last segment.',
    patches: [
      {
        file: 'broker/storage/recovery/log-recovery.ts',
        find: 'checkCrc: true',
        replace: 'checkCrc: file === files.at(-1)',
      },
    ],
  },
  {
    name: 'storage/checkpoint-without-flush',
    rule: 'recover-from-checkpoint',
    breaks: 'The checkpoint end advances over unflushed bytes.',
    patches: [
      {
        file: 'broker/storage/log/log-checkpoints.ts',
        find: 'await (limit?.run(flush) ?? flush());',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/skip-recovery-sync',
    rule: 'recover-from-checkpoint',
    breaks: 'Recovered bytes count as stored without a sync.',
    patches: [
      {
        file: 'broker/storage/recovery/log-recovery.ts',
        find: 'for (const file of tail.scanned) await syncFile(context, file);',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/reuse-torn-journal-sequence',
    rule: 'recover-from-checkpoint',
    breaks: 'The sequence number of a torn journal block is reused.',
    patches: [
      {
        file: 'broker/storage/recovery/journal-redo.ts',
        find: 'sequencesSkippedAfterDamage : 1',
        replace: 'sequencesSkippedAfterDamage : 0',
      },
    ],
  },
  {
    name: 'storage/free-journal-file-early',
    rule: 'recover-from-checkpoint',
    breaks: 'A journal file is reused before its logs are flushed.',
    patches: [
      {
        file: 'broker/storage/flush/flush-journal.ts',
        find: 'newestFirst = [...logs].reverse()',
        replace: 'newestFirst = []',
      },
    ],
  },
  {
    name: 'storage/keep-journal-floor',
    rule: 'recover-from-checkpoint',
    breaks: 'Journal blocks are overwritten while recovery still expects them.',
    patches: [
      {
        file: 'broker/storage/flush/flush-journal.ts',
        find: 'await this.#options.store.commit(new LogChanges().journalFloor(this.#oldestNeeded()));',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/ignore-journal-fence',
    rule: 'recover-from-checkpoint',
    breaks: 'Recovery redoes journal blocks of a truncated or deleted log.',
    patches: [
      {
        file: 'broker/storage/recovery/journal-redo.ts',
        find: 'header.sequence < metadata.journalFence',
        replace: 'false',
      },
    ],
  },
  {
    name: 'storage/journal-idle-log',
    rule: 'recover-from-checkpoint',
    breaks: 'A log that is marked idle writes to the journal, where recovery skips it.',
    patches: [
      {
        file: 'broker/storage/log/log-checkpoints.ts',
        find: 'metadata.markIdle(); this.writer.detach();',
        replace: 'metadata.markIdle();',
      },
    ],
  },
  {
    name: 'storage/overwrite-file-in-place',
    rule: 'atomic-small-files',
    breaks: 'Small metadata files are overwritten in place instead of replaced atomically.',
    patches: [
      {
        file: 'broker/storage/checked-file.ts',
        find: "fs.open(tempPath, 'create')",
        replace: "fs.open(path, 'create')",
      },
      {
        file: 'broker/storage/checked-file.ts',
        find: 'await fs.rename(tempPath, path);',
        replace: '',
      },
    ],
  },
  {
    name: 'storage/ignore-hung-disk',
    rule: 'hung-flush-is-fatal',
    breaks: 'A node waits forever for a disk that does not respond.',
    patches: [
      { file: 'broker/storage/log-context.ts', find: 'onDead: (ms) => {', replace: '$& return;' },
    ],
  },
  {
    name: 'storage/remember-one-batch',
    rule: 'remember-five-batches',
    breaks: 'Only the last batch of a producer is remembered for deduplication.',
    patches: [
      {
        file: 'broker/storage/core/producer-state.ts',
        find: 'continuesSequence(before, batch)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'storage/accept-sequence-gap',
    rule: 'reject-sequence-gaps',
    breaks: 'A batch with an out-of-order sequence is appended.',
    patches: [
      {
        file: 'broker/storage/core/producer-state.ts',
        find: 'const verdict = entry.isContinuedBy(batch) ? fresh : checkSequence(entry.batches(), batch);',
        replace: `const checked = checkSequence(entry.batches(), batch);
          const verdict = checked.kind === 'rejected' ? fresh : checked;`,
      },
    ],
  },
  {
    name: 'storage/accept-fenced-producer',
    rule: 'reject-sequence-gaps',
    breaks: 'A batch from an earlier producer epoch is appended.',
    patches: [
      {
        file: 'broker/storage/core/producer-state.ts',
        find: "reject('PRODUCER_FENCED')",
        replace: 'fresh',
      },
    ],
  },
  {
    name: 'storage/accept-unknown-producer',
    rule: 'reject-sequence-gaps',
    breaks: 'An unknown producer starts at a sequence other than 0.',
    patches: [
      {
        file: 'broker/storage/core/producer-state.ts',
        find: "reject('UNKNOWN_PRODUCER')",
        replace: 'fresh',
      },
    ],
  },
  {
    name: 'producer-memory/forget-released',
    rule: 'memory-changes-no-verdict',
    breaks: 'A producer whose bytes were released counts as new.',
    patches: [
      {
        file: 'broker/storage/core/packed-producers.ts',
        find: 'this.isReleased && !this.#mayContain(producerId)',
        replace: 'this.isReleased',
      },
    ],
  },
  {
    name: 'producer-memory/forget-without-filter',
    rule: 'memory-changes-no-verdict',
    breaks: 'A log that has given up its filter knows no saved producer.',
    patches: [
      {
        file: 'broker/storage/core/packed-producers.ts',
        find: 'tags === undefined || tags[',
        replace: 'tags !== undefined && tags[',
      },
    ],
  },
  {
    name: 'producer-memory/keep-superseded-entry',
    rule: 'memory-changes-no-verdict',
    breaks: 'A producer that returns from the snapshot counts twice, so another is evicted early.',
    patches: [
      {
        file: 'broker/storage/core/producer-state.ts',
        find: 'this.#saved.remove(producerId);',
        replace: '',
      },
    ],
  },
  {
    name: 'producer-memory/release-before-commit',
    rule: 'memory-changes-no-verdict',
    breaks: 'Producers are released although their snapshot is not in the store yet.',
    patches: [
      {
        file: 'broker/storage/log/log-checkpoints.ts',
        find: 'const snapshot = state?.snapshot(this.log.logEndOffset);',
        replace: '$& if (state) memory.onSaved(state, key, this.log.logEndOffset);',
      },
    ],
  },
  {
    name: 'storage/skip-producer-replay',
    rule: 'producer-state-follows-log',
    breaks: 'Producer state omits the batches after its last snapshot.',
    patches: [
      {
        file: 'broker/storage/log/producer-replay.ts',
        find: 'if (from >= end) return state;',
        replace: 'return state;',
      },
    ],
  },
  {
    name: 'storage/forget-producers-on-retention',
    rule: 'producer-state-follows-log',
    breaks: 'Producers are forgotten when their batches are deleted.',
    patches: [
      {
        file: 'broker/storage/log/log-retention.ts',
        find: 'this.context.store.latestSnapshotEnd(key, metadata.highWatermark) >= end',
        replace: 'true',
      },
    ],
  },
];
