/**
 * The segments of one log, between its rests: loaded when somebody first needs them, and shared by all.
 *
 * Invariant: at most one loading is under way, since it trims files and makes the set that all go by.
 *
 * What the disk has refused may pass, and is tried again by whoever comes next. Files that are not what the record
 * says stay so until a cut, which works on them meanwhile; and a flush that failed is never repeated (rule B5.2).
 */
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import { type LogIdentity, loadSegments, wasRemoved } from './load-segments.ts';
import type { LogContext } from './log-context.ts';
import type { LogState } from './log-state.ts';
import type { SegmentSet } from './segment-set.ts';

interface LoadedLog extends LogIdentity {
  readonly context: LogContext;
  readonly state: LogState;
  readonly isAbandoned: boolean;
}

/** Owned by one log's lifecycle. */
export class LoadedSegments {
  readonly #log: LoadedLog;
  #loading: Promise<SegmentSet> | undefined;
  #segments: SegmentSet | undefined;
  /** What a pass of compaction left behind in an earlier process has been finished or removed. */
  #isTidy = false;

  constructor(log: LoadedLog) {
    this.#log = log;
  }

  /** Undefined unless they are loaded. */
  get current(): SegmentSet | undefined {
    return this.#segments;
  }

  get(): Promise<SegmentSet> {
    this.#loading ??= this.#log.context.loads
      .run(() => this.#load())
      .catch((error: unknown) => this.#failed(error));
    return this.#loading;
  }

  /** Does the work at a moment when no loading is under way: behind one that fails the next may begin at once. */
  async whenLoaded(work: () => void): Promise<void> {
    let ended: Promise<SegmentSet> | undefined;
    while (this.#loading !== ended) {
      ended = this.#loading;
      await ended?.catch(() => undefined);
    }
    work();
  }

  /** Only while none are being loaded: the log goes on with these, or without any. */
  replace(segments: SegmentSet | undefined): void {
    if (this.#segments !== segments) this.#segments?.release();
    this.#segments = segments;
    this.#loading = segments && Promise.resolve(segments);
  }

  async #load(): Promise<SegmentSet> {
    const log = this.#log;
    // The files at its place belong to the log that was made anew there.
    if (log.isAbandoned) throw wasRemoved(log);
    const known = { state: log.state, isTidy: this.#isTidy };
    this.#segments = await loadSegments(log.context, log, known);
    this.#isTidy = true;
    return this.#segments;
  }

  #failed(error: unknown): never {
    if (error instanceof FileSystemError) {
      const isFlush = error.operation === 'sync' || error.operation === 'sync-directory';
      if (isFlush) this.#log.context.onFatal(error);
      else this.#loading = undefined;
    }
    throw error;
  }
}
