/**
 * Keeps the groups of one coordinator within their owners' state quotas.
 *
 * A whole group is charged to the last principal whose request made it larger. Nobody can therefore
 * add to another principal's charge, and a group follows an application that changes its credentials.
 */

import type { StatePool } from '../../../proto/metadata/state-pool.ts';
import { emptyGroupBytes, expansionBytes, totalAddedBytes } from './core/group-size.ts';
import { emptyGroup, type GroupRecord, type GroupState } from './core/group-state.ts';
import { countTargetPartitions } from './core/membership.ts';

export class GroupQuota {
  readonly #groups: ReadonlyMap<string, GroupState>;
  readonly #pool: StatePool;
  /** Groups with partitions that stay unassigned for lack of room, and the bytes that each needs. */
  readonly #starved = new Map<string, number>();

  constructor(groups: ReadonlyMap<string, GroupState>, pool: StatePool) {
    this.#groups = groups;
    this.#pool = pool;
  }

  /** Throws unless a principal has room for a decision. Returns whether it must take the group over. */
  check(group: string, records: readonly GroupRecord[], principal: string): boolean {
    const known = this.#groups.get(group);
    const state = known ?? emptyGroup(group);
    const added = totalAddedBytes(state, records);
    if (added <= 0) return false;
    const takesOver = state.owner !== principal;
    if (known === undefined) this.#pool.check(principal, emptyGroupBytes(group) + added, 'new');
    else this.#pool.check(principal, added + (takesOver ? state.bytes : 0), 'more');
    return takesOver;
  }

  /** Whether the owner has room for an optional change that no request asked for. */
  fits(state: GroupState, records: readonly GroupRecord[]): boolean {
    return totalAddedBytes(state, records) <= Math.max(0, this.#pool.roomOf(state.owner));
  }

  /**
   * How many of the `wanted` partitions a group may be assigned: all, or as many as it has. Topics
   * are created and grow without any request by the group that could be refused.
   */
  affordablePartitions(state: GroupState, wanted: number): number {
    const current = countTargetPartitions(state.members.values());
    const bytes = expansionBytes(state, current, wanted);
    this.#starved.delete(state.group);
    if (this.#pool.refusal(state.owner, bytes, 'more') === undefined) return wanted;
    this.#starved.set(state.group, bytes);
    return current;
  }

  /** Whether a group that leaves partitions unassigned for a moment might not get them back. */
  isTight({ group, owner, bytes }: GroupState): boolean {
    return this.#starved.has(group) || this.#pool.roomOf(owner) < bytes;
  }

  /** Returns the next group that can now be assigned all of its partitions, if there is one. */
  takeRelieved(): string | undefined {
    for (const [group, bytes] of this.#starved) {
      const state = this.#groups.get(group);
      if (state !== undefined && this.#pool.roomOf(state.owner) < bytes) continue;
      this.#starved.delete(group);
      if (state !== undefined) return group;
    }
    return undefined;
  }
}
