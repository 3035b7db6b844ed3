/**
 * Charges state to principals, and decides whether a principal may add more (rule state-quotas-hold).
 *
 * A pool is the memory for one kind of state in one place: a coordinator partition, a broker, or the
 * cluster's metadata. Each decides alone, so a limit needs no agreement between nodes.
 *
 * Recording a charge never fails. A request calls `check` before it changes anything, and is refused
 * only if it adds bytes. State that is over a lowered limit therefore still loads, and can be updated
 * and deleted (rule quotas-never-block-cleanup).
 */

import { principalPrefix } from '../model/access/acls.ts';
import { HighwaterError } from '../model/errors.ts';
import {
  anonymousName,
  type StateCharge,
  type StateKind,
  stateShares,
} from '../model/limits/client-state.ts';
import type { LimitUsage } from '../model/limits/limit-usage.ts';
import { defaultStateHeapBytes, stateHeapSetting } from '../model/settings/broker-settings.ts';
import { clusterSetting, type MetadataImage } from './image.ts';

export interface StatePoolOptions {
  readonly kind: StateKind;
  /** Where the state is, such as `__groups/3`. */
  readonly name: string;
  readonly image: () => MetadataImage;
  /** The number of pools that divide the kind's share. */
  readonly poolCount?: number;
  /** This process's heap limit, which applies if it is below `state.heap.bytes`. */
  readonly heapBytes?: number | undefined;
  readonly onRefused?: (owner: string, error: HighwaterError) => void;
}

/**
 * What added bytes are for:
 * - `new`: a group, transactional ID, queue or queue partition that does not exist yet.
 * - `more`: any other lasting state.
 * - `transient`: state that ends by itself, so that a refusal is retriable.
 */
export type Growth = 'new' | 'more' | 'transient';

const defaultPercent = 50;
/** The end of a pool is kept for small principals, so that two large ones cannot shut them out. */
const reserve = { fraction: 1 / 8, perPrincipal: 1 / 64 };
/** New entries stop here, which leaves room for the existing ones to rebalance and run transactions. */
const newEntryFraction = 0.9;
/** The kinds of state to which `newEntryFraction` applies. */
const kindsWithEntries: readonly StateKind[] = [
  'groups',
  'transactional-ids',
  'queues',
  'settings',
];
/** A principal with less room than this fraction of its limit has reached it. */
const negligibleRoom = 0.02;

const remedies: Readonly<Record<StateKind, string>> = {
  groups: 'delete unused groups or offsets',
  'transactional-ids': 'reuse transactional IDs or lower transactional-id-retention-ms',
  transactions: 'end open transactions',
  locks: 'release locks',
  queues: 'delete unused queues',
  settings: 'delete unused queues or group settings',
  sessions: 'close unused clients',
  'queue-records': 'let waiting records finish',
};

export class StatePool {
  readonly kind: StateKind;
  readonly name: string;
  readonly #options: StatePoolOptions;
  readonly #byOwner = new Map<string, number>();
  #used = 0;

  constructor(options: StatePoolOptions) {
    this.kind = options.kind;
    this.name = options.name;
    this.#options = options;
  }

  /** The bytes of each principal that holds any. */
  get byOwner(): ReadonlyMap<string, number> {
    return this.#byOwner;
  }

  /** Records that an entry was created, changed or deleted. */
  replace(before: StateCharge | undefined, after: StateCharge | undefined): void {
    if (before?.bytes === after?.bytes && before?.owner === after?.owner) return;
    if (after !== undefined) this.#add(after.owner, after.bytes);
    if (before !== undefined) this.#add(before.owner, -before.bytes);
  }

  /** The most that a principal may hold: its quota, or less if the others have left less. */
  limitOf(owner: string): number {
    const capacity = this.#capacity;
    const percent = this.#percentOf(owner);
    const left = capacity - this.#used + this.#heldBy(owner);
    const unreserved = Math.max(
      left - capacity * reserve.fraction,
      capacity * reserve.perPrincipal,
    );
    const limit = percent >= 100 ? left : Math.min(left, unreserved, (capacity * percent) / 100);
    return Math.max(0, Math.floor(limit));
  }

  /** The bytes that a principal may still add. Negative if it is over its limit. */
  roomOf(owner: string): number {
    return this.limitOf(owner) - this.#heldBy(owner);
  }

  /** Throws the `refusal`, if there is one. */
  check(owner: string, addedBytes: number, growth: Growth): void {
    const error = this.refusal(owner, addedBytes, growth);
    if (error !== undefined) throw error;
  }

  /** Reports and returns an error that names the limit, unless the principal may add the bytes. */
  refusal(owner: string, addedBytes: number, growth: Growth): HighwaterError | undefined {
    if (addedBytes <= 0) return undefined;
    const bytes = this.#heldBy(owner) + addedBytes;
    const limitBytes = Math.floor(this.limitOf(owner) * (growth === 'new' ? newEntryFraction : 1));
    if (bytes <= limitBytes) return undefined;
    const { kind, name } = this;
    const error = new HighwaterError(
      growth === 'transient' ? 'OVERLOADED' : 'STATE_QUOTA_EXCEEDED',
      `principal "${owner}" would hold ${bytes} bytes of state for ${kind} in ${name}, where its limit${growth === 'new' ? ' for new entries' : ''} is ${limitBytes}; ${remedies[kind]}, or raise ${this.#bindingLimit(owner)}`,
      { details: { kind, pool: name, bytes, limitBytes } },
    );
    this.#options.onRefused?.(owner, error);
    return error;
  }

  /** Reports a principal's usage. The scope is the node or cluster if the pool runs out before its quota does. */
  limitUsage(owner: string): LimitUsage {
    const { kind, name } = this;
    const used = this.#heldBy(owner);
    const fraction = kindsWithEntries.includes(kind) ? newEntryFraction : 1;
    const max = Math.floor(this.limitOf(owner) * fraction);
    const shared = kind === 'settings' ? 'cluster' : 'node';
    return {
      limit: `state-${kind}`,
      scope: this.#isBoundByQuota(owner) ? 'principal' : shared,
      name: owner,
      unit: `bytes of state for ${kind} in ${name}`,
      used,
      max,
      state: max - used < max * negligibleRoom ? 'reached' : undefined,
      fix: `${remedies[kind]}, or raise ${this.#bindingLimit(owner)}`,
    };
  }

  get #capacity(): number {
    const { image, heapBytes = Number.POSITIVE_INFINITY, poolCount = 1 } = this.#options;
    return (Math.min(stateHeapBytes(image()), heapBytes) * stateShares[this.kind]) / poolCount;
  }

  #percentOf(owner: string): number {
    const { quotas } = this.#options.image();
    return (
      quotas.get(principalPrefix + owner)?.statePercentage ??
      quotas.get(`${principalPrefix}*`)?.statePercentage ??
      (owner === anonymousName ? 100 : defaultPercent)
    );
  }

  /** Names what an operator must raise to give the principal more room. */
  #bindingLimit(owner: string): string {
    const { image, heapBytes = Number.POSITIVE_INFINITY } = this.#options;
    if (this.#isBoundByQuota(owner))
      return `its state quota of ${this.#percentOf(owner)}% ("highwater quota set --state")`;
    return heapBytes < stateHeapBytes(image())
      ? `the broker's heap limit of ${heapBytes} bytes (--max-old-space-size)`
      : `the cluster's ${stateHeapSetting} ("highwater quota capacity")`;
  }

  #isBoundByQuota(owner: string): boolean {
    const percent = this.#percentOf(owner);
    return percent < 100 && this.limitOf(owner) === Math.floor((this.#capacity * percent) / 100);
  }

  #heldBy(owner: string): number {
    return this.#byOwner.get(owner) ?? 0;
  }

  #add(owner: string, bytes: number): void {
    const held = this.#heldBy(owner) + bytes;
    this.#used += bytes;
    if (held === 0) this.#byOwner.delete(owner);
    else this.#byOwner.set(owner, held);
  }
}

/** The charge for one object that lives only in memory, such as a stream. */
export class StateAccount {
  readonly #pool: StatePool;
  /** Undefined once closed. */
  #charge: StateCharge | undefined;

  constructor(pool: StatePool, owner: string) {
    this.#pool = pool;
    this.#charge = { owner, bytes: 0 };
  }

  get bytes(): number {
    return this.#charge?.bytes ?? 0;
  }

  /** Like `set`, but throws OVERLOADED instead of growing beyond the owner's limit. */
  reserve(bytes: number): this {
    if (this.#charge !== undefined)
      this.#pool.check(this.#charge.owner, bytes - this.bytes, 'transient');
    this.set(bytes);
    return this;
  }

  /** Records the object's current size. */
  set(bytes: number): void {
    const before = this.#charge;
    if (before === undefined || before.bytes === bytes) return;
    this.#charge = { owner: before.owner, bytes };
    this.#pool.replace(before, this.#charge);
  }

  /** Releases the charge, and ignores later changes. */
  close(): void {
    this.set(0);
    this.#charge = undefined;
  }
}

/** The heap size that the cluster's pools are sized for. */
export function stateHeapBytes(image: MetadataImage): number {
  return Number(clusterSetting(image, stateHeapSetting) ?? defaultStateHeapBytes);
}

/** The pool of the queues' and groups' settings, which every node holds. */
export function settingsPool(image: MetadataImage): StatePool {
  const pool = new StatePool({ kind: 'settings', name: 'metadata', image: () => image });
  for (const entries of [image.queues, image.groupConfigs])
    for (const { charge } of entries.values()) pool.replace(undefined, charge);
  return pool;
}
