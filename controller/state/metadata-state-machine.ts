/**
 * The Raft state machine: applies committed entries to the metadata image. Every controller
 * computes the same image, and it never contains uncommitted changes (rule invisible-until-committed).
 */
import type { MetadataRecord } from '../../proto/generated/highwater/metadata/v1/records.ts';
import { emptyImage, type MetadataImage } from '../../proto/metadata/image.ts';
import { eachRecord, encodeRecords } from '../../proto/metadata/records.ts';
import {
  incompatibilityReason,
  isForeignChange,
  type ReplayResult,
  replay,
  replaySnapshot,
} from '../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../proto/metadata/snapshot.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type LogIndex, type Revision, revision } from '../../proto/model/offset.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { LogEntry } from '../raft/core/log.ts';
import type { QuorumStateMachine } from '../raft/state-machine.ts';

/** A committed change, its encoded records and the resulting image. */
export interface AppliedChange {
  readonly revision: Revision;
  readonly bytes: Uint8Array;
  readonly image: MetadataImage;
}

export interface MetadataWatcher {
  onChange(change: AppliedChange): void;
  /** Called when a snapshot has replaced the image. */
  onRestored(image: MetadataImage): void;
  /** Called for a committed change that continues another history. It is not applied. */
  onForeignChange?(): void;
}

export class MetadataStateMachine implements QuorumStateMachine {
  readonly #logger: Logger;
  readonly #watchers = new Set<MetadataWatcher>();
  #image: MetadataImage = emptyImage;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  get image(): MetadataImage {
    return this.#image;
  }

  watch(watcher: MetadataWatcher): void {
    this.#watchers.add(watcher);
  }

  apply(entries: readonly LogEntry[]): void {
    for (const { index, body } of entries)
      if (body.kind === 'command') this.#applyCommand(index, body.data);
  }

  restore(data: Uint8Array, index: LogIndex): void {
    this.#image = requireSupported(replaySnapshot(revision(index), eachRecord(data)));
    for (const watcher of this.#watchers) watcher.onRestored(this.#image);
  }

  snapshot(): Iterable<Uint8Array> {
    return encodeEach(snapshotRecords(this.#image));
  }

  #applyCommand(index: LogIndex, bytes: Uint8Array): void {
    const result = replay(this.#image, revision(index), eachRecord(bytes));
    if (isForeignChange(result)) {
      for (const watcher of this.#watchers) watcher.onForeignChange?.();
      return;
    }
    if (result.rejected !== undefined) {
      const { kind, reason } = result.rejected;
      this.#logger.error(
        'metadata-change-rejected',
        'Skipped an invalid committed metadata change. Every controller skips it.',
        { index, kind, reason },
      );
    }
    this.#image = requireSupported(result);
    for (const watcher of this.#watchers)
      watcher.onChange({ revision: revision(index), bytes, image: this.#image });
  }
}

function* encodeEach(records: Iterable<MetadataRecord>): Iterable<Uint8Array> {
  for (const record of records) yield encodeRecords([record]);
}

function requireSupported(replayed: ReplayResult): MetadataImage {
  const problem = incompatibilityReason(replayed);
  if (problem !== undefined) throw new HighwaterError('UNSUPPORTED_VERSION', problem);
  return replayed.image;
}
