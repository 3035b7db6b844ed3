import { expect, it } from 'vitest';
import { judgeCopy } from '../../../../broker/backup/core/copy-policy.ts';
import { recoveryEpochJump } from '../../../../proto/metadata/quorum-recovery.ts';
import { offset } from '../../../../proto/model/offset.ts';

const part = { baseOffset: offset(0), endOffset: offset(10), bytes: 10e6, checksum: 0 };
const epochs = { leaderEpoch: 3, uncleanEpoch: 0 };
const copy = {
  ...epochs,
  beganAtMs: 0,
  copiedAtMs: 0,
  logBytes: 10e6,
  startOffset: offset(0),
  endOffset: offset(10),
  epochs: [],
  parts: [part],
};
const log = {
  ...epochs,
  startOffset: 0,
  stableEnd: 10,
  cleanedTo: Infinity,
  bytes: 10e6,
  deleteRetentionMs: 1_000,
  backupRetentionMs: 5_000,
};

it.each([
  ['new records under a new leader', { stableEnd: 12, leaderEpoch: 4 }, 100, 'append'],
  ['no change in a long time', {}, 1e9, 'append'],
  ['an unclean election', { stableEnd: 12, uncleanEpoch: 4 }, 100, 'replace'],
  ['a quorum recovery', { leaderEpoch: recoveryEpochJump }, 100, 'replace'],
  ['a shorter log', { stableEnd: 9 }, 100, 'replace'],
  ['new records whose tombstones may be gone', { stableEnd: 12 }, 500, 'replace'],
  ['new records that are not compacted yet', { stableEnd: 12, cleanedTo: 10 }, 500, 'append'],
  ['a recent compaction', { bytes: 9e6 }, 100, 'append'],
  ['a compaction, once the copy is older than the retention', { bytes: 9e6 }, 5_000, 'renew'],
  ['a deletion, once the copy is older than the retention', { startOffset: 1 }, 5_000, 'renew'],
  ['a log that is far smaller than its copy', { bytes: 1e6 }, 100, 'renew'],
])('judges the copy of a compacted log after %s', (_, changes, nowMs, verdict) => {
  expect(judgeCopy(copy, { ...log, ...changes }, { nowMs, currentAtMs: 0 })).toBe(verdict);
});
