/**
 * A participant's decisions about one producer: which writes to accept and which markers to apply.
 * The state lives in memory for one leader epoch, so a new leader asks the coordinator again.
 *
 * Requests between brokers can be delayed and repeated. This class guards against both results:
 * a write accepted after its transaction's marker, which would hang, and a marker applied to a
 * later transaction, which would tear it.
 *
 * **Early admission.** A first write may be appended as soon as the coordinator has decided to add the
 * participant, so that both logs replicate at once. A coordinator's failover can lose that decision,
 * so the write is acknowledged only once the participant is *recorded* (rule ack-after-participant-commit).
 * A producer commits only what was acknowledged, so no commit relies on an unrecorded write. If its
 * verification fails, or a new leader inherits it, the hanging resolver asks about it at once, and aborts
 * it unless a coordinator has recorded it (rule transactions-never-hang).
 *
 * **Overlap.** The next transaction can be admitted before this one's marker arrives. It has another
 * epoch, and neither its writes nor its marker may pass that marker (rule markers-stay-in-order). So the unresolved
 * writes of a producer always belong to one transaction, which their epoch names.
 */
import type { ProducerIdentity } from './transaction-state.ts';

/** A transaction's outcome. The identity is that of its writes. */
export interface MarkerOrder extends ProducerIdentity {
  readonly number: number;
  readonly isCommit: boolean;
  /** Whether the epoch ends with this transaction. */
  readonly bumpsEpoch: boolean;
}

/**
 * What a participant does with a marker, other than simply `apply` it:
 * - `ignore`: a later transaction has begun here, so the marker must have been applied.
 * - `confirm`: apply the marker only if the coordinator is still waiting for it.
 * - `too-early`: the writes of an earlier transaction have to be resolved first.
 */
export type MarkerVerdict = 'apply' | 'ignore' | 'confirm' | 'too-early';

/** Whether the coordinator has recorded a producer's unresolved writes, as far as the leader knows. */
export type RecordStatus = 'recorded' | 'verifying' | 'unknown';

/** Clients are authorized by transactional ID, so a write is admitted only under the one that was verified. */
interface Writer {
  readonly transactionalId: string;
  readonly producerEpoch: number;
}

export class ProducerAdmission {
  #admitted: (Writer & { readonly number: number; readonly isRecorded: boolean }) | undefined;
  /** The number of the last transaction whose marker was applied. */
  #ended = -1;
  #verifications = 0;

  /** The number of the transaction whose writes are accepted and may be acknowledged. */
  get recordedNumber(): number | undefined {
    return this.#admitted?.isRecorded ? this.#admitted.number : undefined;
  }

  /** Whether this object can be dropped. Any later verification will know of every applied marker. */
  get isIdle(): boolean {
    return this.#admitted === undefined && this.#verifications === 0;
  }

  /** `openEpoch` is the epoch of the producer's writes that have no marker yet, if there are any. */
  admits({ transactionalId, producerEpoch }: Writer, openEpoch = producerEpoch): boolean {
    return (
      openEpoch === producerEpoch &&
      this.#admitted?.producerEpoch === producerEpoch &&
      this.#admitted.transactionalId === transactionalId
    );
  }

  statusOf({ producerEpoch }: ProducerIdentity): RecordStatus {
    if (this.#admitted?.producerEpoch === producerEpoch && this.#admitted.isRecorded)
      return 'recorded';
    return this.#verifications > 0 ? 'verifying' : 'unknown';
  }

  beginVerification(): void {
    this.#verifications++;
  }

  /** Admits a transaction that is not recorded yet, until a verification ends. Returns whether it did. */
  admitEarly(writer: Writer, number: number): boolean {
    return this.#verifications > 0 && this.#admit(writer, number, false);
  }

  /** Admits the transaction that the coordinator reported as open, unless its marker came first. */
  endVerification(writer: Writer, number: number | undefined): void {
    this.#verifications--;
    if (this.#admitted?.isRecorded === false) this.#admitted = undefined;
    if (number !== undefined) this.#admit(writer, number, true);
  }

  judgeMarker(marker: MarkerOrder, openEpoch: number | undefined): MarkerVerdict {
    if (openEpoch !== undefined && openEpoch !== marker.producerEpoch)
      return openEpoch > marker.producerEpoch ? 'ignore' : 'too-early';
    if (marker.bumpsEpoch) return 'apply';
    if (this.#admitted !== undefined)
      return this.#admitted.number > marker.number ? 'ignore' : 'apply';
    // A former leader admitted the open writes. With TV1 their epoch does not identify them.
    return openEpoch === undefined ? 'apply' : 'confirm';
  }

  /** Stops accepting writes up to transaction `number`, in the same tick as the marker's append. */
  end(number = this.#admitted?.number ?? -1): void {
    this.#ended = Math.max(this.#ended, number);
    if (this.#admitted !== undefined && this.#admitted.number <= number) this.#admitted = undefined;
  }

  #admit({ transactionalId, producerEpoch }: Writer, number: number, isRecorded: boolean): boolean {
    if (number <= (this.#admitted?.number ?? this.#ended)) return false;
    this.#admitted = { transactionalId, producerEpoch, number, isRecorded };
    return true;
  }
}
