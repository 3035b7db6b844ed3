/** Pre-built record batches with random payloads. Their offsets are stamped in place. */

import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import { BatchBuilder } from '../../proto/records/batch-builder.ts';
import { stampBatch } from '../../proto/records/batch-header.ts';
import { batchHeaderBytes, minRecordBytes } from '../../proto/records/batch-layout.ts';
import { randomPayloads } from '../../tools/bench/load/records.ts';

/** Larger than the bytes in flight, so that a buffer is not restamped before it is sent. */
const poolBytes = 160e6;

/** A ring of well-formed batches of one record each. */
export class BatchPool {
  /** Reused across rounds, because a new pool would consume the pages warmed for the files. */
  static #last: { readonly batchBytes: number; readonly pool: BatchPool } | undefined;
  readonly #batches: Buffer[];

  /** Returns the pool for a batch size. */
  static of(batchBytes: number): BatchPool {
    if (BatchPool.#last?.batchBytes !== batchBytes) {
      BatchPool.#last = undefined; // Let the old pool be collected first.
      BatchPool.#last = { batchBytes, pool: new BatchPool(batchBytes) };
    }
    return BatchPool.#last.pool;
  }

  private constructor(batchBytes: number) {
    const count = Math.max(4, Math.min(Math.ceil(poolBytes / batchBytes), 40_000));
    const valueBytes = valueBytesFor(batchBytes);
    this.#batches = randomPayloads(count, batchBytes).map((bytes) =>
      bytes.fill(batchOf(bytes.subarray(0, valueBytes))),
    );
  }

  /** Returns the batch for `baseOffset`, stamped with that offset. */
  at(baseOffset: number): Buffer {
    const bytes = this.#slot(baseOffset);
    stampBatch(bytes, 0, { baseOffset: offset(baseOffset), leaderEpoch: leaderEpoch(1) });
    return bytes;
  }

  #slot(baseOffset: number): Buffer {
    const bytes = this.#batches[baseOffset % this.#batches.length];
    if (bytes === undefined) throw new Error('batch pool index is out of range');
    return bytes;
  }
}

function batchOf(value: Buffer): Buffer {
  const expectedBytes = value.length + 2 * batchHeaderBytes;
  const builder = new BatchBuilder({ maxBytes: 2 * expectedBytes, expectedBytes });
  builder.append(Date.now(), null, value, []);
  return builder.seal();
}

/** Returns the size of the value whose batch has exactly `batchBytes`. */
function valueBytesFor(batchBytes: number): number {
  for (let bytes = batchBytes - batchHeaderBytes - minRecordBytes; bytes >= 0; bytes--) {
    const { length } = batchOf(Buffer.alloc(bytes));
    if (length === batchBytes) return bytes;
    if (length < batchBytes) break;
  }
  throw new Error(`no batch of one record has exactly ${batchBytes} bytes`);
}
