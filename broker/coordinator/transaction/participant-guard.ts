/**
 * The participants' side of the protocol, for every kind of participant that this broker leads. It
 * verifies a transaction with its coordinator before the first write, and applies its marker.
 * `ProducerAdmission` makes the decisions.
 *
 * A deposed coordinator could admit a write after its successor's marker, so a coordinator normally commits
 * a write to prove its leadership before it answers. A *trusted* coordinator skips that round trip. It is
 * trusted if its epoch is at least that of every marker here, because it then knows of them all
 * (rule admit-only-before-markers). This broker remembers the epochs of the markers that it received. Markers
 * that a former leader applied came from coordinators that were elected before this broker became the
 * leader, so this broker's metadata covers their epochs.
 */
import type {
  VerifyTransactionRequest,
  WriteMarkerRequest,
} from '../../../proto/generated/highwater/peer/v1/transaction.ts';
import { brokerMethods } from '../../../proto/link/methods.ts';
import { type MetadataImage, topicNamed } from '../../../proto/metadata/image.ts';
import { transactionsTopic } from '../../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { NodeId, PartitionNumber } from '../../../proto/model/ids.ts';
import type { TransactionMarker } from '../../../proto/records/control-batch.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { BrokerCalls } from '../../cluster/broker-calls.ts';
import { coordinatorPartition } from '../../cluster/metadata-source.ts';
import { ProducerAdmission, type RecordStatus } from './core/producer-admission.ts';
import {
  type Participant,
  type ProducerIdentity,
  participantName,
  type TransactionRef,
} from './core/transaction-state.ts';
import type { InquiryResult } from './core/transitions.ts';
import { markerWaitMs, participantOf, transactionCallTimeoutMs } from './methods.ts';
import type { ParticipantHosts, ParticipantStore, UnresolvedWrites } from './participant-host.ts';

export interface ParticipantGuardOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly hosts: ParticipantHosts;
  readonly calls: BrokerCalls;
  readonly image: () => MetadataImage;
  /** The participant may now hold a write that no coordinator has recorded. */
  readonly onVerificationFailed: () => void;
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

const markerPollMs = 5;

export class ParticipantGuard {
  readonly #options: ParticipantGuardOptions;
  readonly #admissionsByTerm = new WeakMap<object, Map<string, ProducerAdmission>>();
  /** For each early admission, the verification that will tell when it is recorded. */
  readonly #recordings = new WeakMap<ProducerAdmission, Promise<void>>();
  /** The highest coordinator epoch of any marker, by partition of `__transactions`. */
  readonly #markerEpochs = new Map<PartitionNumber, number>();

  constructor(options: ParticipantGuardOptions) {
    this.#options = options;
    options.calls.handle(brokerMethods.writeMarker, async (request) => {
      await this.#onMarker(request);
      return {};
    });
  }

  /** Whether the participant may accept a write in this same tick. If not, call `verify`. */
  admits(participant: Participant, claim: TransactionClaim): boolean {
    const { admission, store } = this.#slot(participant, claim);
    return admission.admits(claim, store.unresolved(claim.producerId)?.producerEpoch);
  }

  /** Asks the coordinator to admit a transaction. Check `admits` again afterwards. */
  async verify(participant: Participant, claim: TransactionClaim): Promise<void> {
    const { clock } = this.#options;
    const slot = this.#slot(participant, claim);
    if (!slot.admission.admits(claim)) await this.#seekAdmission(slot, participant, claim);
    // The previous transaction's marker was sent before the coordinator answered, so this rarely waits.
    const isSettled = () => !slot.admission.admits(claim) || this.admits(participant, claim);
    const wait = { clock, deadlineMs: clock.now() + markerWaitMs, pollMs: markerPollMs };
    if (!(await waitUntil(isSettled, wait))) throw awaitingMarker();
    if (!slot.admission.admits(claim)) throw overtaken();
  }

  /**
   * Resolves once a write may be acknowledged. Call it in the tick of the write, and also for a
   * duplicate, which a former leader may have admitted early.
   */
  async confirm(participant: Participant, claim: TransactionClaim): Promise<void> {
    if (claim.verifyOnly) return;
    const slot = this.#slot(participant, claim);
    const { admission, store } = slot;
    const writes = store.unresolved(claim.producerId);
    if (writes?.producerEpoch !== claim.producerEpoch) return;
    const isAdmitted = admission.admits(claim);
    if (isAdmitted && admission.recordedNumber !== undefined) return;
    await (isAdmitted ? this.#recordings.get(admission) : this.#record(slot, participant, claim));
    // Until now no coordinator claimed the writes, so the hanging resolver may have aborted them.
    if (!stillHolds(this.#slot(participant, claim), slot, writes)) throw overtaken();
  }

  /** Whether a coordinator has recorded the producer's writes. Without early admission, it always has. */
  statusOf(participant: Participant, writer: ProducerIdentity): RecordStatus {
    return this.#admitsEarly(participant)
      ? this.#slot(participant, writer).admission.statusOf(writer)
      : 'recorded';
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
    const { recordedNumber } = before.admission;
    const writes = before.store.unresolved(writer.producerId);
    if (writes === undefined) return undefined;
    const marker = await decide(writes);
    if (marker === undefined) return undefined;
    const slot = this.#slot(participant, writer);
    const isUnchanged =
      stillHolds(slot, before, writes) && slot.admission.recordedNumber === recordedNumber;
    if (!isUnchanged) throw overtaken();
    await applyMarker(slot, marker, marker.number);
    return marker;
  }

  async #onMarker(order: WriteMarkerRequest): Promise<void> {
    const participant = participantOf(order);
    const { producerId, coordinatorPartition: from, coordinatorEpoch, number } = order;
    this.#markerEpochs.set(from, Math.max(this.#markerEpochs.get(from) ?? 0, coordinatorEpoch));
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
    if (verdict === 'too-early') throw awaitingMarker();
    if (verdict === 'apply') return applyMarker(slot, marker, number);
    if (verdict === 'ignore') {
      slot.admission.end(number);
      slot.save();
      // The coordinator forgets the outcome after this response, so the marker must not get lost.
      return slot.store.waitUntilReplicated();
    }
    await this.resolve(participant, order, async (writes) => {
      const { unfinishedNumber } = await this.inquire(from, participant, writes);
      return unfinishedNumber === number ? { ...marker, number } : undefined;
    });
  }

  /** Asks the coordinator to record the participant, or to verify that it already has. */
  async #record(
    { admission, save }: Slot,
    participant: Participant,
    claim: TransactionClaim,
    trustedEpoch = 0,
  ): Promise<void> {
    let number: number | undefined;
    admission.beginVerification();
    save();
    try {
      number = await this.#ask(participant, claim, { trustedEpoch, isPreview: false });
    } finally {
      admission.endVerification(claim, number);
      save();
      if (number === undefined) this.#options.onVerificationFailed();
    }
  }

  /** Not for queues: their markers are in another partition, so a leader election does not order them. */
  #admitsEarly({ kind }: Participant): boolean {
    return kind !== 'queue';
  }

  /** Resolves once the participant is recorded, or earlier if a preview admits the transaction. */
  #seekAdmission(slot: Slot, participant: Participant, claim: TransactionClaim): Promise<void> {
    const { image, nodeId } = this.#options;
    const topic = topicNamed(image(), transactionsTopic);
    const coordinator = topic?.partitions.get(coordinatorPartition(claim.transactionalId, topic));
    if (!this.#admitsEarly(participant) || !coordinator)
      return this.#record(slot, participant, claim);
    const markerEpoch = this.#markerEpochs.get(coordinator.partition) ?? 0;
    const trustedEpoch = Math.max(coordinator.leaderEpoch, markerEpoch);
    if (claim.verifyOnly) return this.#record(slot, participant, claim, trustedEpoch);
    const recorded = this.#record(slot, participant, claim);
    // No early admission if this broker is the coordinator: one crash could lose both the coordinator's
    // record and this broker's means to repeat it.
    if (coordinator.leader === nodeId) return recorded;
    const previewed = this.#ask(participant, claim, { trustedEpoch, isPreview: true }).then(
      (number) =>
        number > 0 && slot.admission.admitEarly(claim, number)
          ? void this.#recordings.set(slot.admission, recorded)
          : recorded,
      () => recorded,
    );
    return Promise.race([recorded, previewed]);
  }

  async #ask(
    participant: Participant,
    claim: TransactionClaim,
    question: Pick<VerifyTransactionRequest, 'trustedEpoch' | 'isPreview'>,
  ): Promise<number> {
    const { calls, image } = this.#options;
    const addsParticipant = claim.verifyOnly !== true;
    const { number } = await calls.toCoordinator(
      transactionsTopic,
      claim.transactionalId,
      brokerMethods.verifyTransaction,
      { ...claim, ...question, participant, addsParticipant, revision: image().revision },
      { timeoutMs: transactionCallTimeoutMs },
    );
    return number;
  }

  #slot(participant: Participant, { producerId }: ProducerIdentity): Slot {
    const store = this.#options.hosts[participant.kind].open(participant.key);
    const admissions = this.#admissionsByTerm.getOrInsert(store.term, new Map());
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

/** Whether nothing has ended the writes that the participant had `before`. */
function stillHolds({ store }: Slot, before: Slot, writes: UnresolvedWrites): boolean {
  return (
    store.term === before.store.term && store.unresolved(writes.producerId)?.token === writes.token
  );
}

function awaitingMarker(): HighwaterError {
  return new HighwaterError(
    'CONCURRENT_TRANSACTIONS',
    "the commit or abort marker of the producer's previous transaction has not arrived yet; retry",
  );
}

function overtaken(): HighwaterError {
  return new HighwaterError(
    'CONCURRENT_TRANSACTIONS',
    'the transaction changed while its coordinator was being asked about it',
  );
}
