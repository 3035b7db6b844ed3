/**
 * The participants' side of the protocol, for every kind of participant that this broker leads. It
 * verifies a transaction with its coordinator before the first write, and applies its marker.
 * `ProducerAdmission` makes the decisions.
 */
import type { WriteMarkerRequest } from '../../../proto/generated/highwater/peer/v1/transaction.ts';
import { brokerMethods } from '../../../proto/link/methods.ts';
import { type MetadataImage, topicNamed } from '../../../proto/metadata/image.ts';
import { transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { PartitionNumber } from '../../../proto/model/ids.ts';
import type { TransactionMarker } from '../../../proto/records/control-batch.ts';
import type { BrokerCalls } from '../../cluster/broker-calls.ts';
import { ProducerAdmission } from './core/producer-admission.ts';
import {
  type Participant,
  type ProducerIdentity,
  participantName,
  type TransactionRef,
} from './core/transaction-state.ts';
import type { InquiryResult } from './core/transitions.ts';
import { participantOf, transactionCallTimeoutMs } from './methods.ts';
import type { ParticipantHosts, ParticipantStore, UnresolvedWrites } from './participant-host.ts';

export interface ParticipantGuardOptions {
  readonly hosts: ParticipantHosts;
  readonly calls: BrokerCalls;
  readonly image: () => MetadataImage;
}

/** The transaction that a write claims to belong to. */
export interface TransactionClaim extends TransactionRef {
  /** True for TV1, whose clients add each participant themselves before they write to it. */
  readonly verifyOnly?: boolean | undefined;
}

/** One producer at one participant. Valid only until the caller next awaits. */
interface Slot {
  readonly store: ParticipantStore;
  readonly admission: ProducerAdmission;
  /** Stores the admission after a change, or drops it if it is idle. */
  readonly save: () => void;
}

export class ParticipantGuard {
  readonly #options: ParticipantGuardOptions;
  readonly #admissionsByTerm = new WeakMap<object, Map<string, ProducerAdmission>>();

  constructor(options: ParticipantGuardOptions) {
    this.#options = options;
    options.calls.handle(brokerMethods.writeMarker, async (request) => {
      await this.#onMarker(request);
      return {};
    });
  }

  /** Whether the participant may accept a write in this same tick. If not, call `verify`. */
  admits(participant: Participant, claim: TransactionClaim): boolean {
    return this.#slot(participant, claim).admission.admits(claim);
  }

  /** Asks the coordinator to admit a transaction. Check `admits` again afterwards. */
  async verify(participant: Participant, claim: TransactionClaim): Promise<void> {
    const { calls, image } = this.#options;
    const { admission, save } = this.#slot(participant, claim);
    const request = {
      ...claim,
      participant,
      addsParticipant: claim.verifyOnly !== true,
      revision: image().revision,
    };
    let number: number | undefined;
    admission.beginVerification();
    save();
    try {
      ({ number } = await calls.toCoordinator(
        transactionsTopic,
        claim.transactionalId,
        brokerMethods.verifyTransaction,
        request,
        { timeoutMs: transactionCallTimeoutMs },
      ));
    } finally {
      admission.endVerification(claim, number);
      save();
    }
    if (!admission.admits(claim)) throw overtaken();
  }

  /** Asks the coordinator of one `__transactions` partition about a participant's writes. */
  async inquire(
    partition: PartitionNumber,
    participant: Participant,
    { producerId, producerEpoch }: ProducerIdentity,
  ): Promise<InquiryResult> {
    const { calls, image } = this.#options;
    const topic = topicNamed(image(), transactionsTopic);
    if (topic === undefined)
      throw new HighwaterError(
        'STALE_METADATA',
        `this broker's metadata has no ${transactionsTopic} topic yet`,
      );
    const request = { coordinatorPartition: partition, participant, producerId, producerEpoch };
    return calls.toLeader(
      { topicId: topic.topicId, partition },
      brokerMethods.inquireTransaction,
      request,
      { timeoutMs: transactionCallTimeoutMs },
    );
  }

  /**
   * Ends a producer's unresolved writes with the marker that `decide` returns, if any. Fails if the
   * leader or the transaction changed while `decide` was asking, because its answer is then stale.
   */
  async resolve(
    participant: Participant,
    writer: ProducerIdentity,
    decide: (
      writes: UnresolvedWrites,
    ) => Promise<(TransactionMarker & { readonly number?: number }) | undefined>,
  ): Promise<TransactionMarker | undefined> {
    const before = this.#slot(participant, writer);
    const { admittedNumber } = before.admission;
    const writes = before.store.unresolved(writer.producerId);
    const marker = writes && (await decide(writes));
    if (marker === undefined) return undefined;
    const slot = this.#slot(participant, writer);
    const isUnchanged =
      slot.store.term === before.store.term &&
      slot.store.unresolved(writer.producerId)?.token === writes?.token &&
      slot.admission.admittedNumber === admittedNumber;
    if (!isUnchanged) throw overtaken();
    await applyMarker(slot, marker, marker.number);
    return marker;
  }

  async #onMarker(order: WriteMarkerRequest): Promise<void> {
    const participant = participantOf(order);
    const { producerId, coordinatorEpoch, number } = order;
    const marker: TransactionMarker = {
      producerId,
      producerEpoch: order.producerEpoch + (order.bumpsEpoch ? 1 : 0),
      coordinatorEpoch,
      outcome: order.isCommit ? 'commit' : 'abort',
    };
    const slot = this.#slot(participant, order);
    const verdict = slot.admission.judgeMarker(
      order,
      slot.store.unresolved(producerId)?.producerEpoch,
    );
    if (verdict === 'apply') await applyMarker(slot, marker, number);
    if (verdict !== 'confirm') return;
    await this.resolve(participant, order, async (writes) => {
      const { unfinishedNumber } = await this.inquire(
        order.coordinatorPartition,
        participant,
        writes,
      );
      return unfinishedNumber === number ? { ...marker, number } : undefined;
    });
  }

  #slot(participant: Participant, { producerId }: ProducerIdentity): Slot {
    const store = this.#options.hosts[participant.kind].open(participant.key);
    const admissions =
      this.#admissionsByTerm.get(store.term) ?? new Map<string, ProducerAdmission>();
    this.#admissionsByTerm.set(store.term, admissions);
    const key = `${producerId} ${participantName(participant)}`;
    const admission = admissions.get(key) ?? new ProducerAdmission();
    return {
      store,
      admission,
      save: () => (admission.isIdle ? admissions.delete(key) : admissions.set(key, admission)),
    };
  }
}

function applyMarker(
  slot: Slot,
  marker: TransactionMarker,
  number: number | undefined,
): Promise<void> {
  slot.admission.end(number);
  slot.save();
  return slot.store.applyMarker(marker);
}

function overtaken(): HighwaterError {
  return new HighwaterError(
    'CONCURRENT_TRANSACTIONS',
    'the transaction changed while its coordinator was being asked about it',
  );
}
