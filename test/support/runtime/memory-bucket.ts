/** An in-memory bucket on virtual time, with every misbehavior that the `ObjectStore` port allows. */

import { createHash } from 'node:crypto';
import {
  type GetOptions,
  type ListedObject,
  type ObjectStore,
  ObjectStoreError,
  type ObjectStoreFailure,
  type PutOptions,
  type StoredObject,
} from '../../../broker/tiering/object-store/object-store.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';

export interface BucketRequest {
  readonly kind: 'get' | 'put' | 'remove' | 'list';
  readonly key: string;
}

export interface BucketBehavior {
  /** When the request takes effect, or undefined if it never does. Only a failing one may do so after its response. */
  readonly appliedAfterMs: number | undefined;
  readonly respondsAfterMs: number;
  readonly failure?: ObjectStoreFailure;
  /** Flips a bit in the response to a read. */
  readonly corrupts?: boolean;
}

export const promptResponse: BucketBehavior = { appliedAfterMs: 1, respondsAfterMs: 2 };

export class MemoryBucket {
  readonly objects = new Map<string, Buffer>();
  behavior: (request: BucketRequest) => BucketBehavior = () => promptResponse;
  /** Called just before an object is written or, without `bytes`, removed. */
  onChange: ((key: string, bytes: Buffer | undefined) => void) | undefined;
  readonly #clock: Clock;
  readonly #modifiedMs = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** A store for the process with this clock. Its requests take effect even if the process dies. */
  mount(clock: Clock): ObjectStore {
    const keysIn = (folder: string): Promise<string[]> =>
      this.#request(clock, { kind: 'list', key: folder }, () =>
        [...this.objects.keys()].filter((key) => key.startsWith(folder)).sort(),
      );
    const describe = (key: string): ListedObject => ({
      key,
      size: this.objects.get(key)?.length ?? 0,
      modifiedMs: this.#modifiedMs.get(key) ?? 0,
    });
    return {
      url: 'memory://bucket',
      get: (key, options) =>
        this.#request(clock, { kind: 'get', key }, (behavior) => this.#get(key, options, behavior)),
      put: (key, parts, options) =>
        this.#request(clock, { kind: 'put', key }, () =>
          this.#put(key, Buffer.concat(parts), options),
        ),
      remove: (key) =>
        this.#request(clock, { kind: 'remove', key }, () => {
          this.onChange?.(key, undefined);
          this.objects.delete(key);
        }),
      async *list(folder) {
        yield* (await keysIn(folder))
          .filter((key) => !key.includes('/', folder.length))
          .map(describe);
      },
      async folders(folder) {
        const nested = (await keysIn(folder)).filter((key) => key.includes('/', folder.length));
        return [
          ...new Set(
            nested.map((key) => key.slice(folder.length, key.indexOf('/', folder.length))),
          ),
        ];
      },
      settled: () => Promise.resolve(),
      close: () => undefined,
    };
  }

  #get(
    key: string,
    { range }: GetOptions = {},
    { corrupts }: BucketBehavior = promptResponse,
  ): StoredObject | undefined {
    const stored = this.objects.get(key);
    if (stored === undefined) return undefined;
    const bytes = Buffer.from(stored.subarray(range?.start, range?.end));
    if (corrupts) bytes[bytes.length >> 1] = (bytes[bytes.length >> 1] ?? 0) ^ 1;
    return { bytes, version: versionOf(stored) };
  }

  #put(key: string, bytes: Buffer, { ifVersion }: PutOptions = {}): string | undefined {
    const stored = this.objects.get(key);
    if (ifVersion !== undefined && ifVersion !== (stored === undefined ? null : versionOf(stored)))
      return undefined;
    this.onChange?.(key, bytes);
    this.objects.set(key, bytes);
    this.#modifiedMs.set(key, this.#clock.wall());
    return versionOf(bytes);
  }

  #request<Result>(
    caller: Clock,
    request: BucketRequest,
    apply: (behavior: BucketBehavior) => Result,
  ): Promise<Result> {
    const behavior = this.behavior(request);
    const { appliedAfterMs, respondsAfterMs, failure } = behavior;
    return new Promise((resolve, reject) => {
      if (failure !== undefined)
        caller.after(respondsAfterMs, () =>
          reject(
            new ObjectStoreError(failure, `cannot ${request.kind} ${request.key}: ${failure}`),
          ),
        );
      if (appliedAfterMs === undefined) return;
      this.#clock.after(appliedAfterMs, () => {
        const result = apply(behavior);
        if (failure === undefined)
          caller.after(respondsAfterMs - appliedAfterMs, () => resolve(result));
      });
    });
  }
}

/** As in S3, equal contents have equal versions. */
function versionOf(bytes: Buffer): string {
  return createHash('md5').update(bytes).digest('hex');
}
