/**
 * Logs that are to go, since their replica was moved away or their topic deleted. One whose replica comes
 * back before that is not hosted until its log has gone: it would lose what it stored by then.
 */
import type { Logger } from '../../proto/runtime/logger.ts';
import type { ReplicaNode } from '../replication/replica-node.ts';
import { diskFullRetryMs } from '../storage/log/log-writer.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { type LogKey, logName } from '../storage/log-key.ts';
import { makeLogs, setAsideOnceThereIsRoom, setAsideOthers } from './set-aside.ts';

interface Place {
  readonly logs: LogDirectory;
  readonly logger: Logger;
  readonly node: Pick<ReplicaNode, 'clock' | 'fail'>;
}

/** Logs whose deletions become one. */
const joinedMax = 1_000;

export class LeavingLogs {
  readonly #place: Place;
  readonly #onSetAside: (keys: readonly LogKey[]) => void;
  /** For each log the last deletion that takes it: a replica may come and go again before the first has run. */
  readonly #last = new Map<string, readonly LogKey[]>();
  /** Logs that are being set aside. No other is made at their place meanwhile, so nothing more is to go there. */
  readonly #aside = new Set<string>();

  /** What is to be deleted next; undefined if nothing more may join it. */
  #deletion: LogKey[] | undefined;

  /** `onSetAside` is told of logs at whose place others may be made from then on. */
  constructor(place: Place, onSetAside: (keys: readonly LogKey[]) => void) {
    this.#place = place;
    this.#onSetAside = onSetAside;
  }

  has(key: LogKey): boolean {
    return this.#last.has(logName(key)) || this.#aside.has(logName(key));
  }

  /** What an earlier process left and is not wanted. A start does not wait for room: only a node that runs makes some. */
  async sortOut(wanted: readonly LogKey[], isStopped: () => boolean): Promise<void> {
    const left = await setAsideOthers(this.#place, wanted, isStopped);
    for (const key of left) this.#aside.add(logName(key));
    if (left.length > 0) this.#setAside(left, left);
  }

  /** Makes logs. Where a stray finds no room to leave, its place is asked for again later. */
  async make(keys: readonly LogKey[]): Promise<void> {
    const left = await makeLogs(this.#place, keys);
    for (const key of left) this.#aside.add(logName(key));
    if (left.length > 0) this.#place.node.clock.after(diskFullRetryMs, () => this.#release(left));
  }

  /**
   * Returns the removal of all these, which is to come. What was only forgotten is set aside, and not deleted.
   * Deletions that wait become one: each takes flushes of its own, and new replicas wait behind all of them.
   */
  add(leaving: readonly LogKey[], isForgotten: boolean): () => Promise<void> {
    const keys = leaving.filter((key) => !this.#aside.has(logName(key)));
    if (isForgotten) {
      for (const key of keys) this.#aside.add(logName(key));
      return () => Promise.resolve(this.#setAside(keys, this.#present(keys)));
    }
    // A replica that is asked for in between is not to wait for thousands more.
    if ((this.#deletion?.length ?? 0) + keys.length > joinedMax) this.#deletion = undefined;
    this.#deletion ??= [];
    const deletion = this.#deletion;
    for (const key of keys) {
      if (this.#last.get(logName(key)) === deletion) continue;
      this.#last.set(logName(key), deletion);
      deletion.push(key);
    }
    return () => this.#delete(deletion);
  }

  async #delete(deletion: LogKey[]): Promise<void> {
    if (this.#deletion === deletion) this.#deletion = undefined;
    this.#begun(deletion);
    const present = this.#present(deletion.splice(0));
    if (present.length > 0) await this.#place.logs.delete(present);
  }

  #present(keys: readonly LogKey[]): LogKey[] {
    return keys.filter((key) => this.#place.logs.get(key) !== undefined);
  }

  #setAside(keys: readonly LogKey[], present: readonly LogKey[]): void {
    const { node } = this.#place;
    // Not waited for: on a full disk it may take until a deletion behind it has made room.
    void setAsideOnceThereIsRoom(this.#place, present, node.clock).then(
      () => this.#release(keys),
      (error: unknown) => node.fail(error),
    );
  }

  #release(keys: readonly LogKey[]): void {
    for (const key of keys) this.#aside.delete(logName(key));
    this.#onSetAside(keys);
  }

  #begun(keys: readonly LogKey[]): void {
    for (const name of keys.map(logName))
      if (this.#last.get(name) === keys) this.#last.delete(name);
  }
}
