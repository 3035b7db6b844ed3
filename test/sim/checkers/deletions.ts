/**
 * Checks that a log is deleted or quarantined only if, after its creation, a committed metadata
 * record deleted the topic or unassigned the replica. Quarantined logs are never removed
 * (rule deletions-were-committed). The checker watches disk operations, so it covers every code path that
 * removes a folder.
 */
import { logName, parseLogName } from '../../../broker/storage/log-key.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type Checker, Violation, type World } from '../world.ts';

/** A node whose disk is watched. */
export interface WatchedDisk {
  readonly id: number;
  /** The revision of the metadata that its broker has applied; 0 before it runs. */
  readonly revision: number;
  /** Called before each operation on its disk. */
  onOperation: ((kind: string, path: string) => void) | undefined;
}

/** Whether a record committed at revision `since` or later unassigned the replica from the node. */
export type WasUnassigned = (partitionKey: string, node: number, since: number) => boolean;

interface Removal {
  readonly node: number;
  readonly kind: string;
  readonly path: string;
  /** Undefined for the logs folder and for the quarantine, which must never be removed. */
  readonly key: TopicIdPartition | undefined;
}

const logFolder = /\/logs\/([^/]+)$/;
const protectedPath = /\/(logs|quarantine)$|\/quarantine\//;

export class LogDeletionChecker implements Checker {
  readonly name = 'deletions';
  readonly #world: World;
  readonly #wasUnassigned: WasUnassigned;
  /** The broker's metadata revision when each log was created, by `folder@node`. */
  readonly #createdAt = new Map<string, number>();
  /** Removals in the current event. */
  #removals: Removal[] = [];

  constructor(world: World, disks: readonly WatchedDisk[], wasUnassigned: WasUnassigned) {
    this.#world = world;
    this.#wasUnassigned = wasUnassigned;
    for (const disk of disks)
      disk.onOperation = (kind, path) => this.#onOperation(disk, kind, path);
  }

  check(): void {
    if (this.#removals.length === 0) return;
    const removals = this.#removals;
    this.#removals = [];
    for (const removal of removals) this.#checkRemoval(removal);
  }

  #onOperation({ id, revision }: WatchedDisk, kind: string, path: string): void {
    if (kind !== 'remove' && kind !== 'rename' && kind !== 'make-directory') return;
    const key = parseLogName(logFolder.exec(path)?.[1] ?? '');
    if (kind !== 'make-directory') {
      if (key !== undefined || protectedPath.test(path))
        this.#removals.push({ node: id, kind, path, key });
    } else if (key !== undefined) {
      const name = `${logName(key)}@${id}`;
      this.#createdAt.set(name, Math.max(this.#createdAt.get(name) ?? 0, revision));
    }
  }

  #checkRemoval({ node, kind, path, key }: Removal): void {
    if (key !== undefined) {
      const since = this.#createdAt.get(`${logName(key)}@${node}`) ?? 0;
      if (this.#wasUnassigned(`${key.topicId}/${key.partition}`, node, since)) {
        this.#world.reach(kind === 'remove' ? 'log deleted' : 'log quarantined');
        return;
      }
    }
    throw new Violation(
      this.name,
      `node ${node} ${kind === 'remove' ? 'removes' : 'moves'} ${path} without a committed metadata record`,
    );
  }
}
