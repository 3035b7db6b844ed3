/**
 * Decides when to copy a buffer view so that its backing memory can be freed.
 *
 * Record batches are zero-copy views of the network message that carried them, and even a small
 * view keeps the whole message alive. Copying every batch is too slow, so the policy is that views
 * may retain about twice their own length and are copied beyond that. It comes in three forms:
 *
 * - `shrinkToFit` checks a single buffer.
 * - `RetentionMonitor` is for owners that can replace their views with copies later.
 * - `RetentionDebt` is for owners that give their views away and must decide in advance.
 */

/** Bytes of backing memory that each useful byte may retain. */
const maxRetentionRatio = 2;

/** Measured, because Node 26 allocates a few bytes more than `Buffer.poolSize`. */
const poolSlabBytes = Buffer.allocUnsafe(1).buffer.byteLength;

export function totalLength(chunks: readonly { readonly length: number }[]): number {
  let length = 0;
  for (const chunk of chunks) length += chunk.length;
  return length;
}

/** Like `Buffer.concat`, but returns a single chunk uncopied. */
export function joinChunks(chunks: readonly Uint8Array[]): Uint8Array {
  return chunks.length === 1 ? (chunks[0] as Uint8Array) : Buffer.concat(chunks);
}

/** The total size of the distinct ArrayBuffers that `views` keep alive. */
export function retainedBytes(views: readonly Uint8Array[]): number {
  if (views.length < 2) return views[0]?.buffer.byteLength ?? 0;
  let bytes = 0;
  for (const memory of new Set(views.map(({ buffer }) => buffer))) bytes += memory.byteLength;
  return bytes;
}

/** The memory that `views` keep alive beyond their own length. */
export function retainedOverhead(views: readonly Uint8Array[]): number {
  return retainedBytes(views) - totalLength(views);
}

/** Copies bytes outside Node's buffer pool, where a small copy would retain a whole slab. */
export function copyUnpooled(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Copies views with similar lifetimes into one shared, unpooled allocation. */
export function copyTogether(views: readonly Uint8Array[]): Buffer[] {
  const memory = Buffer.allocUnsafeSlow(totalLength(views));
  let end = 0;
  return views.map((view) => {
    memory.set(view, end);
    end += view.length;
    return memory.subarray(end - view.length, end);
  });
}

/** Returns `view`, or a copy if it retains too much memory. */
export function shrinkToFit(view: Buffer): Buffer {
  return view.buffer.byteLength > maxRetentionRatio * view.length ? copyUnpooled(view) : view;
}

/**
 * Watches a queue in which most views pass quickly but a few linger. The remaining views are
 * checked each time half of `slackBytes` in new backing memory has arrived.
 *
 * Invariant: an owner that copies when `shouldCopy` is true retains at most twice the length of its
 * views, plus 1.5 × `slackBytes`, plus one message.
 */
export class RetentionMonitor {
  readonly #slackBytes: number;
  readonly #seen = new WeakSet<ArrayBufferLike>();
  #bytesSinceCheck = 0;

  constructor(slackBytes: number) {
    this.#slackBytes = slackBytes;
  }

  /** Records a new view. Returns true when it is time to call `shouldCopy`. */
  track({ buffer }: Uint8Array): boolean {
    if (this.#seen.has(buffer)) return false;
    this.#seen.add(buffer);
    this.#bytesSinceCheck += buffer.byteLength;
    if (this.#bytesSinceCheck < this.#slackBytes / 2) return false;
    this.#bytesSinceCheck = 0;
    return true;
  }

  /** Whether the views that are still queued retain too much memory. */
  shouldCopy(views: readonly Uint8Array[]): boolean {
    return retainedBytes(views) > this.#slackBytes + maxRetentionRatio * totalLength(views);
  }
}

/**
 * Compensates for wasteful messages after the fact. How much of a produce request is appended is
 * known only after its last batch, when the first ones are already in the log. If it was mostly
 * padding, duplicates or rejected batches, later requests are copied until the excess is offset.
 *
 * Invariant: consecutive views retain at most twice their length, plus one message.
 */
export class RetentionDebt {
  #excessBytes = 0;

  /** Whether views of the next message must be copied. */
  get shouldCopy(): boolean {
    return this.#excessBytes > 0;
  }

  /** Records that `usedBytes` of a message's `payload` were kept, as copies or as views. */
  record(payload: Uint8Array, usedBytes: number, wasCopied: boolean): void {
    if (usedBytes === 0) return;
    // Count the whole message, since its other fields may be padding. A short message shares a pool
    // slab with others, so only its payload counts.
    const { byteLength } = payload.buffer;
    const messageBytes = byteLength > poolSlabBytes ? byteLength : payload.length;
    const retained = wasCopied ? usedBytes : messageBytes;
    this.#excessBytes = Math.max(0, this.#excessBytes + retained - maxRetentionRatio * usedBytes);
  }
}

/** A closed port still takes the memory that is transferred to it, and drops it. */
let closedPort: InstanceType<typeof MessageChannel>['port1'] | undefined;

/**
 * Frees a large buffer at once, leaving all views of its memory empty. Nothing else may use it. Left to the
 * garbage collector, it would cause minor collections, and live batches that survive two need a full one.
 */
export function freeBuffer({ buffer, length }: Buffer): void {
  // A smaller one may be part of Node's pool. Some test environments hide the class.
  if (length < Buffer.poolSize / 2 || typeof MessageChannel === 'undefined') return;
  if (closedPort === undefined) {
    closedPort = new MessageChannel().port1;
    closedPort.close();
  }
  closedPort.postMessage(undefined, [buffer as ArrayBuffer]);
}
