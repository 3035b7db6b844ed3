/**
 * A participant's decisions about one producer: which writes to accept and which markers to apply.
 * The state lives in memory for one leader epoch, so a new leader asks the coordinator again.
 *
 * Requests between brokers can be delayed and repeated. This class guards against both results:
 * a write accepted after its transaction's marker, which would hang, and a marker applied to a
 * later transaction, which would tear it.
 */
import type { ProducerIdentity } from './transaction-state.ts';

/** A transaction's outcome. The identity is that of its writes. */
export interface MarkerOrder extends ProducerIdentity {
  readonly number: number;
  readonly isCommit: boolean;
  /** Whether the epoch ends with this transaction. */
  readonly bumpsEpoch: boolean;
}

/** `confirm`: apply the marker only if the coordinator is still waiting for it. */
export type MarkerVerdict = 'apply' | 'ignore' | 'confirm';

/** Clients are authorized by transactional ID, so a write is admitted only under the one that was verified. */
interface Writer {
  readonly transactionalId: string;
  readonly producerEpoch: number;
}

export class ProducerAdmission {
  #admitted: (Writer & { readonly number: number }) | undefined;
  /** The number of the last transaction whose marker was applied. */
  #ended = -1;
  #verifications = 0;

  /** The number of the transaction whose writes are accepted. */
  get admittedNumber(): number | undefined {
    return this.#admitted?.number;
  }

  /** Whether this object can be dropped. Any later verification will know of every applied marker. */
  get isIdle(): boolean {
    return this.#admitted === undefined && this.#verifications === 0;
  }

  admits({ transactionalId, producerEpoch }: Writer): boolean {
    return (
      this.#admitted?.producerEpoch === producerEpoch &&
      this.#admitted.transactionalId === transactionalId
    );
  }

  beginVerification(): void {
    this.#verifications++;
  }

  /** Admits the transaction that the coordinator reported as open, unless its marker came first. */
  endVerification({ transactionalId, producerEpoch }: Writer, number: number | undefined): void {
    this.#verifications--;
    if (number !== undefined && number > (this.#admitted?.number ?? this.#ended))
      this.#admitted = { transactionalId, producerEpoch, number };
  }

  /** `openEpoch` is the epoch of the producer's writes that have no marker yet, if there are any. */
  judgeMarker(marker: MarkerOrder, openEpoch: number | undefined): MarkerVerdict {
    if (openEpoch !== undefined && openEpoch > marker.producerEpoch) return 'ignore';
    if (this.#admitted !== undefined)
      return this.#admitted.number > marker.number ? 'ignore' : 'apply';
    // A former leader admitted the open writes. With TV1 their epoch does not identify them.
    return openEpoch === marker.producerEpoch && !marker.bumpsEpoch ? 'confirm' : 'apply';
  }

  /** Stops accepting writes, in the same tick as the marker's append. */
  end(number = this.#admitted?.number ?? -1): void {
    this.#ended = Math.max(this.#ended, number);
    this.#admitted = undefined;
  }
}
