import { HighwaterError } from '../../../proto/model/errors.ts';

/**
 * A bucket of objects, with the consistency that S3 provides.
 *
 * - A write is atomic and durable, and every later read or listing sees it.
 * - A write or removal that fails may still take effect, even some time later.
 *
 * Keys are relative to the store's URL. They consist of names matching `[\w-][\w.-]*`, joined by
 * slashes. Operations are never retried, and fail with `ObjectStoreError`. Network requests time out
 * by themselves.
 */
export interface ObjectStore {
  /** The location, for messages. It never contains credentials. */
  readonly url: string;
  /** Tests that the store is safe to write to, if that is in doubt. No write succeeds until it is. */
  check?(): Promise<void>;
  /** Reads an object or a part of it. Resolves to undefined if the object does not exist. */
  get(key: string, options?: GetOptions): Promise<StoredObject | undefined>;
  /**
   * Stores the concatenation of `parts` and returns its version. Resolves to undefined, without
   * writing, if the condition in `options.ifVersion` does not hold.
   */
  put(key: string, parts: readonly Uint8Array[], options?: PutOptions): Promise<string | undefined>;
  /** Removes an object. Does nothing if it is missing. */
  remove(key: string): Promise<void>;
  /** Yields the objects directly in `folder`, which is empty or ends with a slash, in key order. */
  list(folder: string): AsyncIterable<ListedObject>;
  /** The sorted names of the folders directly in `folder`. Some may have become empty. */
  folders(folder: string): Promise<string[]>;
  /** Cancels the operations in flight, where possible, and releases connections. */
  close(): void;
  /** After `close`, resolves once the store has no local file open. */
  settled(): Promise<unknown>;
}

export interface GetOptions {
  /** A non-empty byte range with an exclusive end. The result is shorter if the object ends first. */
  readonly range?: { readonly start: number; readonly end: number } | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface PutOptions {
  /** Writes only if the object has this version or, with `null`, only if it does not exist. */
  readonly ifVersion?: string | null | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface StoredObject {
  readonly bytes: Uint8Array;
  /**
   * An opaque tag, which is meaningful only if the whole object was read. Equal contents may have
   * equal versions, so a write that is meant to fence other writers must change the contents.
   */
  readonly version: string;
}

export interface ListedObject {
  readonly key: string;
  readonly size: number;
  /** When the object was written, by the store's clock. */
  readonly modifiedMs: number;
}

/**
 * - `unavailable`: the store is unreachable, slow or failing, and a retry may succeed.
 * - `denied`: the credentials, permissions or bucket name are wrong.
 * - `unsupported`: the store lacks conditional writes.
 */
export type ObjectStoreFailure = 'unavailable' | 'denied' | 'unsupported';

/** A failed operation. The message names the object and the cause, and is safe to log. */
export class ObjectStoreError extends Error {
  override readonly name = 'ObjectStoreError';
  readonly kind: ObjectStoreFailure;

  constructor(kind: ObjectStoreFailure, message: string) {
    super(message);
    this.kind = kind;
  }
}

/** Converts any failure for a client or another broker. That of a store becomes retriable. */
export function toRemoteError(caught: unknown): HighwaterError {
  return caught instanceof ObjectStoreError
    ? new HighwaterError('REMOTE_STORAGE_UNAVAILABLE', caught.message, { cause: caught })
    : HighwaterError.from(caught);
}
